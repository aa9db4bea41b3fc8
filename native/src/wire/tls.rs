//! The TLS configuration of a listener. Python loads the certificate files and checks names and revocation after the
//! handshake.
//!
//! Session resumption is disabled when client certificates are required, so that every connection is verified.

use super::client_certificates::ClientCertificates;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;
use tokio_rustls::rustls;

/// The ALPN protocols in order of preference. The order matches etcd's, which matters because gRPC proxies may offer
/// both.
const PROTOCOLS: [&[u8]; 2] = [HTTP2, b"http/1.1"];

/// The ALPN protocol ID of HTTP/2.
pub(super) const HTTP2: &[u8] = b"h2";

/// The reason rustls cannot use a setting or file. The grpcio transport may still support it.
pub type TlsFailure = String;

/// The TLS settings, certificates and private key of a listener.
#[derive(Debug, Default)]
pub struct TlsMaterial {
    /// The server certificate and its intermediate certificates, in PEM format.
    pub chain: Vec<u8>,
    /// The server's private key in PEM format.
    pub key: Vec<u8>,
    /// The DER-encoded CA certificates for verifying clients, or `None` if client certificates are not required.
    pub authorities: Option<Vec<Vec<u8>>>,
    /// Whether TLS 1.2 and TLS 1.3 are enabled.
    pub versions: (bool, bool),
    /// The IANA names of the enabled TLS 1.2 cipher suites. If empty, all supported suites are enabled.
    pub suites: Vec<String>,
}

/// The rustls server configuration used for handshakes.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    with_alpn: Arc<ServerConfig>,
    without_alpn: Arc<ServerConfig>,
}

impl TlsConfig {
    /// Builds the configuration from the given certificates and settings.
    pub fn new(material: TlsMaterial) -> Result<Self, TlsFailure> {
        let provider = Arc::new(provider(&material.suites)?);
        let versions: Vec<&'static SupportedProtocolVersion> =
            [(material.versions.0, &TLS12), (material.versions.1, &TLS13)]
                .into_iter()
                .filter_map(|(is_enabled, version)| is_enabled.then_some(version))
                .collect();
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(tls_failure)?;
        let needs_certificate = material.authorities.is_some();
        let builder = match material.authorities {
            None => builder.with_no_client_auth(),
            Some(authorities) => {
                let mut roots = RootCertStore::empty();
                let authorities: Vec<_> =
                    authorities.into_iter().map(CertificateDer::from).collect();
                roots.add_parsable_certificates(authorities.iter().cloned());
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
                let signed = verifier.build().map_err(tls_failure)?;
                builder.with_client_cert_verifier(Arc::new(ClientCertificates {
                    signed,
                    authorities,
                }))
            }
        };
        let chain = CertificateDer::pem_slice_iter(&material.chain)
            .collect::<Result<Vec<_>, _>>()
            .map_err(tls_failure)?;
        let key = PrivateKeyDer::from_pem_slice(&material.key).map_err(tls_failure)?;
        let mut config = builder.with_single_cert(chain, key).map_err(tls_failure)?;
        if needs_certificate {
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        let mut with_alpn = config.clone();
        with_alpn.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        Ok(Self {
            with_alpn: Arc::new(with_alpn),
            without_alpn: Arc::new(config),
        })
    }
}

impl TlsConfig {
    /// Returns the configuration for a client that offers the given ALPN protocols. If none of them is supported, ALPN
    /// is disabled, because rustls would otherwise reject a client that may still speak HTTP.
    pub(super) fn for_client<'a>(
        &self,
        offered: Option<impl Iterator<Item = &'a [u8]>>,
    ) -> Arc<ServerConfig> {
        let has_known =
            offered.is_some_and(|mut names| names.any(|name| PROTOCOLS.contains(&name)));
        if has_known {
            self.with_alpn.clone()
        } else {
            self.without_alpn.clone()
        }
    }
}

fn provider(suites: &[String]) -> Result<CryptoProvider, TlsFailure> {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange, and no smaller provider has one"
    )]
    let mut provider = ring::default_provider();
    if suites.is_empty() {
        return Ok(provider);
    }
    for name in suites {
        if !provider
            .cipher_suites
            .iter()
            .any(|suite| is_called(suite, name))
        {
            return Err(format!("rustls does not have the cipher suite {name}"));
        }
    }
    let is_wanted = |suite: &SupportedCipherSuite| {
        suite.tls13().is_some() || suites.iter().any(|name| is_called(suite, name))
    };
    provider.cipher_suites.retain(is_wanted);
    Ok(provider)
}

/// Checks whether `name` identifies the cipher suite. The `_SHA256` suffix is optional because two suites also have a
/// legacy name without it.
fn is_called(suite: &SupportedCipherSuite, name: &str) -> bool {
    let known = format!("{:?}", suite.suite());
    known == name || known.strip_suffix("_SHA256") == Some(name)
}

fn tls_failure(problem: impl std::fmt::Display) -> TlsFailure {
    problem.to_string()
}
