use super::*;

const PASSWORD: &str = "sécret 1";
const HASHES: [&str; 28] = [
    // `doveadm pw` of Dovecot 2.3.
    "{SHA512-CRYPT}$6$GxxQB56hD9vPu4Dq$lu6WS086wnocKD25zJrXO3TthGnNDRzglGq5Nd5M4YSpeuRwnSeQ//lakFM6TrjiXsJW5efL5./uEWPOTg.UO0",
    "{SHA256-CRYPT}$5$zKEJXwkaWnQQK9cM$w9opy5QaovhFBKMfzyz/Hlziv9TWuMsssZTp.BHHqYA",
    "{BLF-CRYPT}$2y$05$5IpXhFb19SFHTzkbhD1J3.sNzkoZx9q/rSiZGZO7SE.L8QYoMLnva",
    "{CRYPT}$2y$05$17b7bMbTNYp1I6gNEgPqvOOxdWwB3iayFQ3tZaXrkAg0MmJ9Ijeza",
    "{DES-CRYPT}.EIVHIO3kR41U",
    "{MD5-CRYPT}$1$kOSnKBzW$kbmx4jA9eTHRJMseInBGF0",
    "{MD5}$1$Keo5yZHA$vmseiMeJKtkkCnVxarPKx1",
    "{ARGON2I}$argon2i$v=19$m=32768,t=4,p=1$FaSqDNblLEnvrQZY0PDaAw$TX9TyqLZE7+59ry8ZQgVTIR32DvCtDQ1L/Ych4Gtm6w",
    "{ARGON2ID}$argon2id$v=19$m=65536,t=3,p=1$jPgxJQEB9ByVzR9y6FDJZA$VJPknHd1NgU16/mBx32rAlhQzvtsXqq2GOz08/HU8nM",
    "{SSHA}hbMA7Nsp2vBLN2Uyj2Ugd2kAHWjigKIc",
    "{SSHA256}+vbjvMQvnjK7rV9gQLjWn7nRduzaWbQYLi7BJ4D4qFGmon4+",
    "{SSHA512}4nqF+VCMwm+hMhN/O+R/4jvQ+RIJrmanvFACGQ1vlfg6VKmGXgFFdvhpJzvWv4+zlYkLyUsd/ammQXYXhTrK7QahaDY=",
    "{SHA}8UD9IbKwSVQa43L8o9BuL4/fMdA=",
    "{SHA1}8UD9IbKwSVQa43L8o9BuL4/fMdA=",
    "{SHA256}cQYL05dRD171Nudn6QxW+HhCtut7nKO69eqMfJAX4fU=",
    "{SHA512}o48T1qMUHw52ROLEJ54dRZsUiYrfirlGW0Mi57YSFQcE3/2lFAp75eBWbTgkqSBWfzvhM6xMuTqKfsySfLi6iQ==",
    "{SHA256.HEX}71060bd397510f5ef536e767e90c56f87842b6eb7b9ca3baf5ea8c7c9017e1f5",
    "{SSHA.HEX}1538f2bc46daa0b36fb0732318b4c53d04a6429d24c027d6",
    "{SSHA256.B64}Z3WHUXJJKN3sGRj7O1kEMCoPyXNwx7qBhghyXK6loiwcsoY5",
    // Other spellings that Dovecot reads.
    "{sha256}71060bd397510f5ef536e767e90c56f87842b6eb7b9ca3baf5ea8c7c9017e1f5",
    "{crypt}.EIVHIO3kR41U",
    // `openssl passwd`.
    "$1$HVXpyjop$oPVqQmfZ9ecGRmivtLlY90",
    "$5$1Z1ZDmGdwB1Dma3t$4DW87z6MQMkFRQpFRMmbOGN6NlmpAZkHPCA/8kLtof1",
    "$6$hUqr4xybvxRgEDYA$WQBuXjosWTZ1NjF0fioHoQA3bx3qayDYHH6efPWCQXh2N5A6ahkZhW/KlEtXi5SJ9dr84syLay3BKCTo31AXE0",
    // crypt(3) of Debian 12.
    "$y$j9T$F5Jx5fExrKuPp53xLKQ..1$LyUgFPwiq4Yu935j63P61fsv5C7KrHYHe/Tdp5KVVu5",
    "$2b$04$abcdefghijklmnopqrstuui/70X61GKAZ/Cl5/coYBZblN44SUXxe",
    "$2a$04$abcdefghijklmnopqrstuui/70X61GKAZ/Cl5/coYBZblN44SUXxe",
    "$6$rounds=1000$abc$CpuUeEsSI0Wb4nN8R9XhdVPx781z5YULovca0I03oywr1jD4mUBmp7eiK1kz4ylAAWKXxUGlCmR.OgAgx.zY7.",
];

fn stored(text: &str) -> String {
    match classify(text) {
        Ok(Value::Hash(stored)) => stored,
        Ok(Value::Literal(_)) => panic!("{text} is read as a password"),
        Err(error) => panic!("{text} {error}"),
    }
}

fn refusal(text: &str) -> String {
    classify(text).err().unwrap_or_else(|| panic!("{text} is accepted")).to_string()
}

#[test]
fn hashes_made_by_other_programs_match_only_their_password() {
    for text in HASHES {
        let stored = stored(text);
        let hash = Hash::parse(&stored).unwrap();
        assert!(hash.verify(PASSWORD), "{text}");
        assert!(!hash.verify("Sécret 1"), "{text}");
    }
}

#[test]
fn the_stored_form_is_stable_and_has_no_prefix_before_a_crypt_hash() {
    for text in HASHES {
        let form = stored(text);
        // A restore writes the stored form into a Secret.
        assert_eq!(stored(&form), form);
        assert_eq!(stored(&format!(" {text} ")), form);
        if let Some(start) = text.find('$') {
            assert_eq!(form, text[start..]);
        }
    }
}

#[test]
fn a_truncated_hash_is_refused() {
    for text in HASHES {
        let start = text.find('}').map_or(10, |end| end + 1);
        for length in start..text.len() {
            // These lengths are also those of complete argon2 hashes with a shorter output.
            if text.contains("argon2") && [21, 16, 11].contains(&(text.len() - length)) {
                continue;
            }
            refusal(&text[..length]);
        }
        assert!(refusal(&text[..text.len() - 2]).contains("truncated"), "{text}");
    }
}

#[test]
fn an_unusable_hash_is_refused_with_its_scheme_and_the_reason() {
    let (sha256, argon2, yescrypt, bcrypt) = (HASHES[22], HASHES[8], HASHES[24], HASHES[25]);
    for (text, expected) in [
        ("{CRAM-MD5}dc9902eb4484390511fc1755eb07ce73cdd357f7593885cac17be244d50cd12d", "scheme {CRAM-MD5}"),
        ("{PBKDF2}$1$HZjq8OkPRiwnhFku$5000$91561dc3325229bc5f38107234dac10c9568fa1d", "scheme {PBKDF2}"),
        ("{smd5}7cO2GSOyqCnJjBl/3ZsvQF2FL0o=", "scheme {smd5}"),
        ("{MD5}a312811e774b2a7f748c3eac0c884f6a", "scheme {MD5}"),
        ("{PLAIN.B64}YQ==", "scheme {PLAIN.B64}"),
        ("$apr1$3uSbqukJ$vgS8ARngryAbEuKJUfG.h0", "scheme $apr1$"),
        ("{CRYPT}$gy$j9T$F5Jx5fExrKuPp53xLKQ..1$wpZNsVg1PaCRJ/Kp8JQibWaKa8lk3o/D0YnizpXlO87", "scheme $gy$"),
        ("$P$BabcdefghijklmnopqrstuvwxyzABC.", "scheme $P$"),
        ("pbkdf2_sha256$600000$salt$cQYL05dRD171Nudn6QxW+HhCtut7nKO69eqMfJAX4fU=", "scheme pbkdf2_sha256$"),
        (&sha256.replace("of1", "ofz"), "malformed sha256-crypt"),
        (&sha256.replace("$5$", "$5$rounds=1000001$"), "limit for sha256-crypt is 1,000,000 rounds"),
        (&argon2.replace("m=65536", "m=1048576"), "limit for argon2 is 256 MiB"),
        (&argon2.replace("t=3", "t=17"), "16 passes"),
        (&yescrypt.replace("j9T", "jET"), "limit for yescrypt"),
        (&yescrypt.replace("j9T", "j9T/T"), "limit for yescrypt"),
        (&bcrypt.replace("$04$", "$16$"), "limit for bcrypt is cost 15"),
        ("*", "locked"),
        ("!", "locked"),
        (&format!("!{yescrypt}"), "locked"),
        (&format!("alice:{yescrypt}:20000:0:99999:7:::"), "other fields"),
        (&format!("\"{bcrypt}\""), "quotes"),
    ] {
        let message = refusal(text);
        assert!(message.contains(expected), "{text} {message}");
    }
}

#[test]
fn passwords_with_punctuation_stay_passwords_and_plain_marks_any_literal() {
    for text in
        [" a b ", "$100 bill", "$uper$ecret$1", "{braces}too", "!important", "***", "a:b:$1$", "é$é$é", "$"]
    {
        assert!(classify(text) == Ok(Value::Literal(text)), "{text}");
    }
    for literal in ["secret ", "*", "{PLAIN}x", HASHES[0], "$6$cut"] {
        for prefix in ["{PLAIN}", "{plain}", "{CLEARTEXT}"] {
            assert!(
                classify(&format!("{prefix}{literal}")) == Ok(Value::Literal(literal)),
                "{prefix}{literal}"
            );
        }
    }
}
