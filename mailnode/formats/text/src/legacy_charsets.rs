//! Charsets of mail that the Encoding Standard leaves out, because browsers no longer read them.

use encoding_rs::{EUC_JP, EUC_KR, Encoding, GBK};

use crate::transfer::base64;

/// The upper half of code page 852.
const IBM852: &str = "ÇüéâäůćçłëŐőîŹÄĆÉĹĺôöĽľŚśÖÜŤťŁ×čáíóúĄąŽžĘę¬źČş«»░▒▓│┤ÁÂĚŞ╣║╗╝Żż┐\
    └┴┬├─┼Ăă╚╔╩╦╠═╬¤đĐĎËďŇÍÎě┘┌█▄ŢŮ▀ÓßÔŃńňŠšŔÚŕŰýÝţ´\u{ad}˝˛ˇ˘§÷¸°¨˙űŘř■\u{a0}";
const ESCAPE: u8 = 0x1b;
const SHIFT_OUT: u8 = 0x0e;
const SHIFT_IN: u8 = 0x0f;

/// `None` unless `name`, in lower case, is one of these charsets and can be true.
pub(crate) fn decode(name: &str, octets: &[u8]) -> Option<String> {
    match name {
        "ibm852" => {
            let upper: Vec<char> = IBM852.chars().collect();
            let character =
                |&octet: &u8| if octet < 0x80 { octet.into() } else { upper[usize::from(octet - 0x80)] };
            Some(octets.iter().map(character).collect())
        }
        _ if !octets.is_ascii() => None,
        "utf-7" => Some(utf7(octets)),
        "iso-2022-kr" | "iso-2022-jp-1" | "iso-2022-jp-2" => Some(iso2022(octets)),
        _ => None,
    }
}

/// RFC 2152.
fn utf7(mut octets: &[u8]) -> String {
    let mut out = String::with_capacity(octets.len());
    while let Some(&octet) = octets.split_off_first() {
        if octet != b'+' {
            out.push(octet.into());
            continue;
        }
        let length =
            octets.iter().take_while(|octet| octet.is_ascii_alphanumeric() || b"+/".contains(octet)).count();
        let (encoded, rest) = octets.split_at(length);
        let units: Vec<u16> = base64(encoded).as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
        out.push_str(&if length == 0 { "+".to_owned() } else { String::from_utf16_lossy(&units) });
        octets = rest.strip_prefix(b"-").unwrap_or(rest);
    }
    out
}

/// RFC 1557 and RFC 1554. A set of two-octet characters is read as its EUC form, which has the high bits set.
fn iso2022(mut octets: &[u8]) -> String {
    let mut out = String::with_capacity(octets.len());
    // The EUC encoding and the prefix of the current set; `None` for ASCII.
    let mut set: Option<(&'static Encoding, &[u8])> = None;
    while !octets.is_empty() {
        let used = match (octets, set) {
            ([ESCAPE, b'$', b')', b'C', ..], _) => 4,
            ([ESCAPE, b'$', b'(', last @ (b'C' | b'D'), ..], _) => {
                set = Some(if *last == b'C' { (EUC_KR, b"") } else { (EUC_JP, b"\x8f") });
                4
            }
            ([ESCAPE, b'$', last, ..], _) => {
                set = Some((if *last == b'A' { GBK } else { EUC_JP }, b""));
                3
            }
            ([ESCAPE, b'(', last, ..], _) => {
                set = (*last == b'I').then_some((EUC_JP, b"\x8e"));
                3
            }
            ([ESCAPE, b'.', _, ..], _) => 3,
            // One character of Latin-1.
            ([ESCAPE, b'N', single, ..], _) => {
                out.push((single | 0x80).into());
                3
            }
            ([shift @ (SHIFT_OUT | SHIFT_IN), ..], _) => {
                set = (*shift == SHIFT_OUT).then_some((EUC_KR, b""));
                1
            }
            ([b'!'..=b'~', ..], Some((encoding, prefix))) => {
                let length = if prefix == b"\x8e" { 1 } else { octets.len().min(2) };
                let euc: Vec<u8> = prefix.iter().chain(&octets[..length]).map(|octet| octet | 0x80).collect();
                out.push_str(&encoding.decode_without_bom_handling(&euc).0);
                length
            }
            _ => {
                out.push(octets[0].into());
                1
            }
        };
        octets = &octets[used..];
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_charset_is_read() {
        for (name, octets, text) in [
            ("ibm852", &b"\x9d\xa2d\xab \xff"[..], "Łódź \u{a0}"),
            ("utf-7", b"+-49 K+APY-ln +ZeVnLA.", "+49 Köln 日本."),
            ("iso-2022-kr", b"\x1b$)C\x0eH8@G\x0f ok", "회의 ok"),
            ("iso-2022-jp-2", b"\x1b$BF|K\\\x1b$(CH8\x1b(B \x1b.A\x1bNi", "日本회 é"),
        ] {
            assert_eq!(decode(name, octets).as_deref(), Some(text));
        }
    }
}
