//! The union of JSON strings, compared without their escapes; the spelling that is met first stays.
#![no_std]

use author::*;

plugin!(
    "json-escapes",
    (
        "topics/anna",
        [
            r#"["news","sport"]"#,
            r#"["music"]"#,
            r#"["news","travel"]"#
        ]
    )
);

fn decode(json: &str) -> Option<String> {
    let mut rest = json.strip_prefix('"')?.strip_suffix('"')?.chars();
    let mut plain = String::new();
    while let Some(character) = rest.next() {
        plain.push(match character {
            '\\' => match rest.next()? {
                'n' => '\n',
                'u' => {
                    let code =
                        (0..4).try_fold(0, |code, _| Some(code * 16 + rest.next()?.to_digit(16)?));
                    char::from_u32(code?)?
                }
                escaped @ ('"' | '\\' | '/') => escaped,
                _ => return None,
            },
            other => other,
        });
    }
    Some(plain)
}

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let (mut seen, mut kept) = (Vec::new(), Vec::new());
    for sibling in siblings {
        for item in parse_array(sibling.text()?)? {
            let plain = decode(item)?;
            if !seen.contains(&plain) {
                seen.push(plain);
                kept.push(item);
            }
        }
    }
    Some(array_to_json(&set_of(kept)))
}
