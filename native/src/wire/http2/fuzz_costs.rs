//! Searches for client behaviour that causes disproportionate work or memory usage per byte sent.
//!
//! Each client is described by a recipe, which is a list of frame types and repeat counts. The search mutates the most
//! expensive recipes found so far and keeps the mutations that cost more. `make test` tries a sample, and `make fuzz`
//! searches for `FUZZ_SECONDS` and prints the worst recipes. A recipe that exceeds a limit is printed and fails the
//! test. `clients.py` in `bench/protocol` benchmarks known expensive clients against both backstay and etcd.
//!
//! The limits are counts, so they are machine-independent. CPU time is not limited and only guides the search in
//! `make fuzz`.

use super::frame::{self, PREFACE, flag, kind, write_frame_header, write_number};
use super::fuzz::{PATHS, answer, connection, shared};
use super::session::Session;
use super::sessions::Sessions;
use crate::fuzz::{self, Chance, allocated_bytes, processor_time};
use crate::wire::lock::lock;
use std::cell::RefCell;
use std::time::Duration;

/// The most work and memory that the server may spend per byte received from the client. Work is measured in accesses
/// to open calls, and memory in bytes. The work limit is low enough to detect any cost that grows with the number of
/// open streams.
const MOST_VISITS: usize = 3;
const MOST_MEMORY: usize = 2000;
/// The cost of a step is checked only if it sends at least this many bytes. A shorter step could look too expensive per
/// byte, because a single frame may complete work that many earlier frames started.
const SHORTEST_STEP: usize = 1000;
/// The number of bytes after which a client stops sending.
const LONGEST: usize = 256 << 10;
/// The number of generated clients (recipes) that the search keeps in each of two rankings: most work and most memory.
const KEPT: usize = 8;

/// A client action that a fuzzing recipe can repeat.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A HEADERS frame that starts a new call to the given method.
    Open { method: usize, end_stream: bool },
    /// A HEADERS frame that adds a large dynamic table entry, followed by one that references the entry the given
    /// number of times.
    IndexedFields(usize),
    /// A complete message of the given length on the newest stream.
    Message(usize),
    /// A DATA frame of the given length on the newest stream, without END_STREAM.
    Data(usize),
    /// A SETTINGS frame that sets `SETTINGS_INITIAL_WINDOW_SIZE`.
    InitialWindow(u32),
    /// A WINDOW_UPDATE frame for the connection or for one stream. The stream is selected by counting back from the
    /// newest one.
    Window(Option<u32>, u32),
    /// An RST_STREAM frame for the newest stream.
    Reset,
    /// A frame of the given type whose payload is irrelevant.
    Other(u8),
    /// The server handles up to 1,000 pending calls and events, and writes the responses.
    Answers,
}

type Recipe = Vec<(Step, usize)>;

const KINDS: usize = 10;

fn step(chance: &mut Chance, kind: usize) -> Step {
    let size = 1 << chance.below(14);
    match kind {
        0 | 1 => Step::Open {
            method: chance.below(PATHS.len()),
            end_stream: chance.is_one_in(4),
        },
        2 => Step::IndexedFields(size),
        3 => Step::Message(size),
        4 => Step::Data(size - 1),
        5 => Step::InitialWindow(size as u32 - 1),
        6 => {
            let back = 2 * chance.below(100) as u32;
            Step::Window((!chance.is_one_in(4)).then_some(back), size as u32)
        }
        7 => Step::Reset,
        8 => Step::Other(
            [
                frame::kind::PING,
                frame::kind::PRIORITY,
                frame::kind::SETTINGS,
            ][chance.below(3)],
        ),
        _ => Step::Answers,
    }
}

fn any_step(chance: &mut Chance) -> Step {
    let kind = chance.below(KINDS);
    step(chance, kind)
}

/// Generates a recipe (a list of frame types and repeat counts) for a client that opens many calls and then sends many
/// frames of one type.
fn fresh(chance: &mut Chance, kind: usize) -> Recipe {
    let open = Step::Open {
        method: chance.below(PATHS.len()),
        end_stream: false,
    };
    let opened = (open, 1 << (7 + chance.below(8)));
    vec![opened, (step(chance, kind), 1 << (4 + chance.below(8)))]
}

/// Returns a copy of `recipe` with one random mutation.
fn changed(chance: &mut Chance, recipe: &Recipe) -> Recipe {
    let mut recipe = recipe.clone();
    let at = chance.below(recipe.len() + 1);
    let times = 1 << chance.below(12);
    match chance.below(4) {
        0 if at < recipe.len() => recipe[at].1 = times,
        1 if at < recipe.len() => recipe[at].0 = any_step(chance),
        2 if recipe.len() > 1 => drop(recipe.remove(at.min(recipe.len() - 1))),
        _ => recipe.insert(at, (any_step(chance), times)),
    }
    recipe
}

/// Appends the frames for one step. `indexed` tracks the method of the previous call, so that another call to that
/// method can reuse its path from the HPACK dynamic table.
fn write(out: &mut Vec<u8>, step: Step, stream: &mut u32, indexed: &mut Option<usize>) {
    let open = |out: &mut Vec<u8>, stream: &mut u32, flags: u8, block: &[u8]| {
        *stream += 2;
        let flags = flags | flag::END_HEADERS;
        write_frame_header(out, block.len(), kind::HEADERS, flags, *stream);
        out.extend_from_slice(block);
    };
    match step {
        Step::Open { method, end_stream } => {
            let path = PATHS[method].0.as_bytes();
            let path = [&[0x44, path.len() as u8], path].concat();
            let block = if indexed.replace(method) == Some(method) {
                b"\x83\x86\xbf\xbe".to_vec()
            } else {
                [b"\x83\x86", &path[..], b"\x5f\x10application/grpc"].concat()
            };
            open(out, stream, u8::from(end_stream), &block);
        }
        Step::IndexedFields(count) => {
            *indexed = None;
            let large = [&b"\x83\x86\x84\x40\x01a\x7f\x81\x1e"[..], &[b'b'; 3968]].concat();
            open(out, stream, flag::END_STREAM, &large);
            let block = [&b"\x83\x86\x84"[..], &vec![0xbe; count]].concat();
            open(out, stream, flag::END_STREAM, &block);
        }
        Step::Message(size) => {
            let message = crate::wire::framed(&vec![0x0a; size]);
            write_frame_header(out, message.len(), kind::DATA, flag::END_STREAM, *stream);
            out.extend_from_slice(&message);
        }
        Step::Data(size) => {
            write_frame_header(out, size, kind::DATA, 0, *stream);
            out.resize(out.len() + size, 0);
        }
        Step::InitialWindow(size) => {
            write_frame_header(out, 6, kind::SETTINGS, 0, 0);
            out.extend_from_slice(&[0, 4]);
            out.extend_from_slice(&size.to_be_bytes());
        }
        Step::Window(back, size) => {
            let stream = back.map_or(0, |back| stream.saturating_sub(back).max(1));
            write_number(out, kind::WINDOW_UPDATE, stream, size);
        }
        Step::Reset => write_number(out, kind::RST_STREAM, *stream, 8),
        Step::Other(kind::PRIORITY) => {
            write_frame_header(out, 5, kind::PRIORITY, 0, 1);
            out.extend_from_slice(&[0; 5]);
        }
        Step::Other(kind::PING) => {
            write_frame_header(out, 8, kind::PING, 0, 0);
            out.extend_from_slice(&[0; 8]);
        }
        Step::Other(other) => write_frame_header(out, 0, other, 0, 0),
        Step::Answers => {}
    }
}

/// The server's cost per byte sent by a client.
#[derive(Default)]
struct Cost {
    /// How often the server accessed an open call, per byte sent, in the most expensive step.
    visits: usize,
    /// The CPU time per byte in the slowest step.
    nanoseconds: u64,
    /// The ratio of the memory that the server still uses after the last step to the number of bytes sent.
    memory: usize,
}

fn cost(recipe: &Recipe) -> Cost {
    let (shared, sessions) = (shared(100_000), Sessions::default());
    let session = sessions.add(Session::new(shared.clone(), connection()));
    let begin = [PREFACE, &[0, 0, 0, kind::SETTINGS, 0, 0, 0, 0, 0]].concat();
    lock(&session).receive(&begin).unwrap();
    let (mut stream, mut indexed, mut sent) = (1, None, begin.len());
    let mut chance = Chance(1);
    let (mut most, held) = (Cost::default(), allocated_bytes());
    'all: for &(step, times) in recipe {
        let (mut spent, mut visits, before_step) = (Duration::ZERO, 0, sent);
        for _ in 0..times {
            let mut bytes = Vec::new();
            write(&mut bytes, step, &mut stream, &mut indexed);
            sent += bytes.len();
            if matches!(step, Step::Answers) {
                answer(&mut chance, &shared, &sessions);
                lock(&session).pump();
                break;
            }
            let visited = lock(&session).calls.visits();
            let before = processor_time();
            let received = lock(&session).receive(&bytes);
            lock(&session).pump();
            spent += processor_time() - before;
            let mut session = lock(&session);
            visits += session.calls.visits() - visited;
            session.out.clear(); // Simulate a client that reads all output.
            session.http_requests.clear();
            if received.is_err() || sent > LONGEST {
                break 'all;
            }
        }
        let length = sent - before_step;
        if length >= SHORTEST_STEP {
            let nanoseconds = spent.as_nanos() as u64 / length as u64;
            most.nanoseconds = most.nanoseconds.max(nanoseconds);
            most.visits = most.visits.max(visits.div_ceil(length));
        }
    }
    let held = allocated_bytes().saturating_sub(held);
    lock(&session).close();
    most.memory = held / sent.max(SHORTEST_STEP);
    most
}

/// The most expensive recipes found so far, in descending order of cost.
#[derive(Default)]
struct Kept(Vec<(u64, Recipe)>);

impl Kept {
    fn offer(&mut self, cost: u64, recipe: &Recipe) {
        let place = self.0.partition_point(|(known, _)| *known >= cost);
        self.0.insert(place, (cost, recipe.clone()));
        self.0.truncate(KEPT);
    }

    fn any(&self, chance: &mut Chance) -> Recipe {
        let recipe = self.0.get(chance.below(self.0.len()));
        recipe.map_or_else(Recipe::new, |(_, recipe)| recipe.clone())
    }
}

#[test]
fn no_client_costs_much_for_each_byte() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let _entered = runtime.enter();
    let is_timed = std::env::var_os("FUZZ_SECONDS").is_some();
    let kept = RefCell::new((Kept::default(), Kept::default()));
    let count = fuzz::repeat(40, |seed| {
        let mut chance = Chance(seed | 1);
        let (slow, large) = &mut *kept.borrow_mut();
        let from = if chance.is_one_in(2) { &*slow } else { &*large };
        let known = from.any(&mut chance);
        // The seed is halved because `fuzz::repeat` increments it by two.
        let recipe = match seed / 2 % 2 {
            0 => fresh(&mut chance, (seed / 4) as usize % KINDS),
            _ => changed(&mut chance, &known),
        };
        let Cost {
            visits,
            nanoseconds,
            memory,
        } = cost(&recipe);
        assert!(
            visits <= MOST_VISITS,
            "{visits} visits of calls for each byte: {recipe:?}"
        );
        assert!(
            memory <= MOST_MEMORY,
            "{memory} bytes for each byte: {recipe:?}"
        );
        slow.offer(if is_timed { nanoseconds } else { visits as u64 }, &recipe);
        large.offer(memory as u64, &recipe);
    });
    let (slow, large) = kept.into_inner();
    println!("{count} clients; the most expensive ones, for each byte:");
    let work = if is_timed { "ns" } else { "visits" };
    for (what, kept) in [(work, slow), ("bytes of memory", large)] {
        for (cost, recipe) in kept.0.iter().take(3) {
            println!("{cost} {what}: {recipe:?}");
        }
    }
}
