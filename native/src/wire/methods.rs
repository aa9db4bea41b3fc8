//! The table of gRPC methods, indexed by path. It is supplied by Python (`server/calls/methods.py`).

use super::status::Status;
use std::collections::{HashMap, HashSet};

/// The call type of a gRPC method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A unary Range call, whose request is passed to Python as a tuple if `read_range` accepts it.
    Range,
    /// A unary Put call, whose request is passed to Python as a tuple.
    Put,
    /// Any other unary call.
    Unary,
    /// A server-streaming call.
    ServerStream,
    /// A bidirectional streaming call.
    BidiStream,
    /// A bidirectional streaming call for server reflection, which Python handles without accessing the database.
    Reflection,
}

impl Kind {
    /// Returns `true` if the method streams its responses.
    pub fn streams(self) -> bool {
        matches!(
            self,
            Kind::ServerStream | Kind::BidiStream | Kind::Reflection
        )
    }
}

/// A gRPC method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Method {
    /// The index of the method in the Python method table.
    pub place: usize,
    /// The call type of the method.
    pub kind: Kind,
}

/// The gRPC methods that the server provides.
#[derive(Debug, Default)]
pub struct Methods {
    by_path: HashMap<Vec<u8>, Method>,
    services: HashSet<String>,
    count: usize,
    longest_path: usize,
    /// The Range and Put methods, which `find` checks first to avoid a hash lookup.
    hot: Vec<(String, Method)>,
}

impl Methods {
    /// Builds the table from (path, method) pairs. Several paths may map to the same method.
    pub fn new(table: impl IntoIterator<Item = (String, Method)>) -> Self {
        let mut methods = Methods::default();
        for (path, method) in table {
            methods.count = methods.count.max(method.place + 1);
            methods.longest_path = methods.longest_path.max(path.len());
            if let Some(service) = path.split('/').nth(1) {
                methods.services.insert(service.to_owned());
            }
            if matches!(method.kind, Kind::Range | Kind::Put) {
                methods.hot.push((path.clone(), method));
            }
            methods.by_path.insert(path.into_bytes(), method);
        }
        methods
    }

    /// Returns the number of method indices in the table.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Looks up the method for a request path.
    pub fn find(&self, path: &[u8]) -> Option<Method> {
        let hot = self.hot.iter().find(|(known, _)| known.as_bytes() == path);
        hot.map(|(_, method)| *method).or_else(|| {
            let may_exist = path.len() <= self.longest_path; // Avoid hashing paths that are too long to match.
            may_exist.then(|| self.by_path.get(path).copied())?
        })
    }

    /// Returns the error status for an unknown path, using the same wording as gRPC-Go. At most `longest` bytes of the
    /// path are included.
    pub fn unknown(&self, path: &[u8], longest: usize) -> Status {
        let path = &*String::from_utf8_lossy(&path[..path.len().min(longest)]);
        let text = match path.strip_prefix('/').unwrap_or(path).rsplit_once('/') {
            None => format!("malformed method name: \"{path}\""),
            Some((service, method)) if self.services.contains(service) => {
                format!("unknown method {method} for service {service}")
            }
            Some((service, _)) => format!("unknown service {service}"),
        };
        Status::unimplemented(text)
    }
}
