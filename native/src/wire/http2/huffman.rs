//! Huffman decoding of HPACK header names and values (RFC 7541, appendix B).

use std::sync::OnceLock;

/// The code length of each byte value, followed by the length of the end-of-string (EOS) code. The Huffman code is
/// canonical, so codes of equal length are assigned consecutively in symbol order.
const LENGTHS: &[u8; 257] = &{
    let text = b"\
        0d171c1c1c1c1c1c1c181e1c1c1e1c1c1c1c1c1c1c1c1e1c1c1c1c1c1c1c1c1c060a0a0c0d06080b0a0a080b08060606\
        0505050606060606060607080f060c0a0d06070707070707070707070707070707070707070707070807080d130d0e06\
        0f05060506050606060507070606060506070605050607070707070f0b0e0d1c14161414161616171617171717171817\
        181816171817171717151617161717181615141616171715171616181516171715151615171617171416161617161617\
        1a1a1413161716191a1a1a1b1b1a181913151a1b1b1a1b1815151a1a1c1b1b1b14181415161515171616191918181a17\
        1a1b1a1a1b1b1b1b1b1c1b1b1b1b1b1a1e";
    let mut lengths = [0; 257];
    let mut place = 0;
    while place < lengths.len() {
        lengths[place] = digit(text[2 * place]) << 4 | digit(text[2 * place + 1]);
        place += 1;
    }
    lengths
};
const END: u16 = 256;
const SHORTEST: usize = 5;
const LONGEST: usize = 30;

const fn digit(character: u8) -> u8 {
    if character <= b'9' {
        character - b'0'
    } else {
        character - b'a' + 10
    }
}

/// The range of Huffman codes of one length, left-aligned in 32 bits.
#[derive(Clone, Copy, Default)]
struct OfLength {
    first: u64,
    end: u64,
    symbols: usize,
}

struct Codes {
    by_length: [OfLength; LONGEST + 1],
    symbols: Vec<u16>,
}

impl Codes {
    fn make() -> Self {
        let mut by_length = [OfLength::default(); LONGEST + 1];
        let mut symbols = Vec::with_capacity(LENGTHS.len());
        let mut next = 0_u64;
        for (length, codes) in by_length.iter_mut().enumerate().skip(SHORTEST) {
            codes.first = next;
            codes.symbols = symbols.len();
            for (symbol, _) in LENGTHS
                .iter()
                .enumerate()
                .filter(|(_, own)| usize::from(**own) == length)
            {
                symbols.push(symbol as u16);
                next += 1 << (32 - length);
            }
            codes.end = next;
        }
        Self { by_length, symbols }
    }

    /// Returns the first symbol in `window` and the length of its code.
    fn find(&self, window: u64) -> Option<(u16, usize)> {
        let mut lengths = self.by_length.iter().enumerate().skip(SHORTEST);
        let (length, codes) = lengths.find(|(_, codes)| window < codes.end)?;
        let place = codes.symbols + ((window - codes.first) >> (32 - length)) as usize;
        Some((*self.symbols.get(place)?, length))
    }
}

/// Decodes `coded` and appends the result to `to`. Returns `None` if the input is invalid.
pub fn decode(coded: &[u8], to: &mut Vec<u8>) -> Option<()> {
    static CODES: OnceLock<Codes> = OnceLock::new();
    let codes = CODES.get_or_init(Codes::make);
    let mut rest = coded.iter();
    let (mut bits, mut count) = (0_u64, 0_usize); // Bits are consumed from the most significant end.
    loop {
        while count <= 56 {
            let Some(&byte) = rest.next() else { break };
            bits |= u64::from(byte) << (56 - count);
            count += 8;
        }
        if count == 0 {
            return Some(());
        }
        let filled = if count < 32 {
            bits | u64::MAX >> count
        } else {
            bits
        }; // The padding consists of 1 bits.
        let (symbol, length) = codes.find(filled >> 32)?;
        if length > count {
            return (count < 8 && bits >> (64 - count) == (1 << count) - 1).then_some(());
        }
        if symbol == END {
            return None;
        }
        to.push(symbol as u8);
        bits <<= length;
        count -= length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(coded: &[u8]) -> Option<Vec<u8>> {
        let mut found = Vec::new();
        decode(coded, &mut found).map(|()| found)
    }

    #[test]
    fn the_examples_of_the_rfc() {
        let coded = b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decoded(coded).unwrap(), b"www.example.com");
        assert_eq!(
            decoded(b"\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f").unwrap(),
            b"custom-key"
        );
        assert_eq!(decoded(b"\x64\x02").unwrap(), b"302");
        assert_eq!(decoded(b"").unwrap(), b"");
    }

    #[test]
    fn every_byte_comes_back() {
        let codes = Codes::make();
        for byte in 0..=255_u8 {
            let length = usize::from(LENGTHS[usize::from(byte)]);
            let of_length = codes.by_length[length];
            let place = codes.symbols[of_length.symbols..]
                .iter()
                .position(|each| *each == u16::from(byte))
                .unwrap();
            let code =
                (of_length.first + ((place as u64) << (32 - length))) | ((1 << (32 - length)) - 1);
            let bytes = (code as u32).to_be_bytes();
            assert_eq!(decoded(&bytes[..length.div_ceil(8)]).unwrap(), [byte]);
        }
    }

    #[test]
    fn wrong_padding_is_refused() {
        assert_eq!(decoded(b"\x1f").unwrap(), b"a");
        assert_eq!(decoded(b"\x18"), None, "with zeros");
        assert_eq!(decoded(b"\x1f\xff"), None, "with a whole byte");
        assert_eq!(decoded(b"\xff\xff\xff\xff"), None, "EOS");
    }
}
