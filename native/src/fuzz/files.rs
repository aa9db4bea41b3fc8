//! Fuzz tests with corrupt input. Each database, backup data file or Kubernetes value must either be read to the end
//! without going out of bounds, or be deferred to the Python implementation.

use super::{Chance, repeat};
use crate::bbolt::builder::TreeWriter;
use crate::bbolt::tree::Pages;
use crate::inspection::Inspection;
use crate::kubernetes;
use crate::records::digests::revision_key;
use crate::records::rows::{Row, RowReader, RowWriter};
use crate::records::survey::Survey;

const PAGE: usize = 1024;

/// Encodes a key-value record as etcd does, with the key, create revision, mod revision, version, value and lease.
pub(super) fn value(key: &[u8], numbers: [u8; 3], size: usize, lease: u8) -> (Vec<u8>, Vec<u8>) {
    let head = [&[0x0A, key.len() as u8], key].concat();
    let mut rest = vec![0x10, numbers[0], 0x18, numbers[1], 0x20, numbers[2]];
    if size > 0 {
        rest.extend([0x2A, size as u8 | 0x80, (size >> 7) as u8]);
        rest.resize(rest.len() + size, b'v');
    }
    if lease > 0 {
        rest.extend([0x30, lease]);
    }
    (head, rest)
}

/// Builds a database with a few dozen records and returns it with the page number of its root bucket.
fn database(chance: &mut Chance) -> (Vec<u8>, u64) {
    let mut writer = TreeWriter::new(PAGE, 2);
    let mut lives = [(0, 0); 8];
    for main in 2..2 + chance.below(100) as u8 {
        let place = chance.below(lives.len());
        let (create, version) = if lives[place].0 == 0 {
            (main, 0)
        } else {
            lives[place]
        };
        lives[place] = (create, version + 1);
        let key = format!("/registry/{place}");
        let (head, rest) = value(
            key.as_bytes(),
            [create, main, version + 1],
            chance.below(2) * 900,
            chance.below(3) as u8,
        );
        let (revision, size) = revision_key(main.into(), 0, false);
        assert!(writer.add(&revision[..size], &[head, rest].concat(), 0));
    }
    let records = writer.finish(usize::MAX).unwrap();
    assert!(writer.add(b"key", &[records.to_le_bytes(), [0; 8]].concat(), 1));
    let root = writer.finish(usize::MAX).unwrap();
    (
        [vec![0; 2 * PAGE], writer.written().to_vec()].concat(),
        root,
    )
}

pub(super) fn damage(chance: &mut Chance, data: &mut Vec<u8>) {
    for _ in 0..chance.below(4) {
        if data.is_empty() {
            return;
        }
        let at = chance.below(data.len());
        match chance.below(4) {
            0 => data[at] ^= 1 << chance.below(8),
            1 => data[at] = [0, 1, 0x7F, 0x80, 0xFF][chance.below(5)],
            2 => {
                let end = (at + chance.below(40)).min(data.len());
                data.copy_within(at..end, 0);
            }
            _ if chance.is_one_in(4) => data.truncate(at),
            _ => {}
        }
    }
}

#[test]
fn databases_are_read_to_an_end() {
    let count = repeat(2000, |seed| {
        let mut chance = Chance(seed | 1);
        let (mut file, root) = database(&mut chance);
        let sound = file.clone();
        damage(&mut chance, &mut file);
        let high_water = if chance.is_one_in(9) {
            chance.next()
        } else {
            (sound.len() / PAGE) as u64
        };
        let pages = Pages::new(file.len(), PAGE, high_water);
        let compact = chance.below(3) as i64 * 20 - 1;
        let read = Inspection::new(&file, pages, root, Survey::new(compact, i64::MAX), true)
            .and_then(|mut inspection| {
                while inspection.read(&file, 1 + chance.below(5000))? > 0 {}
                assert!(inspection.pages.reachable <= file.len() / PAGE + 2);
                inspection.begin_hash(&file, i64::MAX, compact, true, true)?;
                while inspection.read_hash(&file, 1 + chance.below(5000))? > 0 {}
                Ok(inspection.hash)
            });
        assert!(read.is_ok() || file != sound || high_water as usize != sound.len() / PAGE);
    });
    println!("{count} databases");
}

#[test]
fn runs_are_read_to_an_end() {
    let count = repeat(2000, |seed| {
        let (mut chance, mut writer) = (Chance(seed | 1), RowWriter::default());
        for main in 1..1 + chance.below(40) as u8 {
            let key = [main / 3; 5];
            let (head, rest) = value(&key, [main, main, 1], chance.below(300), 0);
            let is_tombstone = chance.is_one_in(5);
            let rest = if is_tombstone { &[][..] } else { &rest };
            writer.add(&Row {
                key: &key,
                main: main.into(),
                sub: 0,
                is_tombstone,
                head: &head,
                rest,
            });
        }
        let (mut content, items) = (writer.content().to_vec(), writer.items);
        damage(&mut chance, &mut content);
        let (mut reader, mut found, limit) = (RowReader::default(), 0, content.len());
        let is_sound = content == writer.content();
        reader.begin(content.into(), items);
        while reader.advance() == Ok(true) {
            found += 1;
            assert!(reader.row().rest.len() <= limit && found <= items);
        }
        assert!(found == items || !is_sound);
    });
    println!("{count} runs");
}

#[test]
fn values_of_objects_are_read_to_an_end() {
    let count = repeat(20_000, |seed| {
        let mut chance = Chance(seed | 1);
        let mut data = [
            &b"\x08\x01\x10\x07\x1a\x0350%"[..],
            b"\x0a\x05100Mi",
            b"\x08\x80\xc5\xef\xab\x06",
        ][chance.below(3)]
        .to_vec();
        damage(&mut chance, &mut data);
        let _ = (
            kubernetes::quantity(&data),
            kubernetes::int_or_string(&data).is_ok(),
        );
        for is_micro in [false, true] {
            let printed = kubernetes::time(&data, is_micro);
            assert!(
                printed.is_err()
                    || printed
                        .unwrap()
                        .is_none_or(|text| text.as_bytes().is_ascii())
            );
        }
    });
    println!("{count} values");
}
