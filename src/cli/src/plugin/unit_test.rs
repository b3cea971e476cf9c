//! Writes a counterexample of the law check as a unit test in the language of the plugin's project.
//!
//! The tests call the resolver of a project from `rejoin plugin new`. Their text is in the folder `unit_test`, with
//! each placeholder between two `$`. Writes no file and runs nothing.
//!
//! Invariant: the bytes of a counterexample appear only inside literals, as printable ASCII.

use crate::arguments::author::Language;
use rejoin_core::causality::version::Version;
use rejoin_sandbox::laws::equation::{Equation, Term};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// A test that fails while the two sides of an equation differ.
#[derive(serde::Serialize)]
pub struct UnitTest {
    /// The file to append the code to, relative to the project. It may not exist yet.
    pub file: &'static str,
    /// The shell command that runs the test in the project's folder.
    pub command: String,
    /// The test and its helpers.
    pub code: String,
}

/// The test for an equation. There is none for WebAssembly text, which has no test runner.
pub fn render(language: Language, world: &str, equation: &Equation) -> Option<UnitTest> {
    let syntax = match language {
        Language::Rust => RUST,
        Language::C => C,
        Language::Zig => ZIG,
        Language::Assemblyscript => ASSEMBLYSCRIPT,
        Language::JavaScript => JAVASCRIPT,
        Language::TypeScript => TYPESCRIPT,
        Language::Python => PYTHON,
        Language::Go => GO,
        Language::Wat => return None,
    };
    Some(UnitTest {
        file: syntax.file,
        command: syntax.command.replace("{{world}}", world),
        code: syntax.code(equation),
    })
}

/// How a test is written in one language.
struct Syntax {
    file: &'static str,
    command: &'static str,
    test: &'static str,
    sibling: &'static str,
    /// One entry of the metadata.
    entry: &'static str,
    ancestor: &'static str,
    no_ancestor: &'static str,
    merge: &'static str,
    escapes: Escapes,
}

const RUST: Syntax = Syntax {
    file: "src/lib.rs",
    command: "cargo test law_",
    test: include_str!("unit_test/rust.txt"),
    sibling: "        sibling(b$value$, $type$, $time$, &[$metadata$]),",
    entry: "($name$, $value$)",
    ancestor: r#"Extra { name: "ancestor".into(), value: b$value$.to_vec() }"#,
    no_ancestor: "",
    merge: "merge(&[$terms$])",
    escapes: Escapes::Braces,
};

const C: Syntax = Syntax {
    file: "laws_test.c",
    command: "mkdir -p build && cc -o build/laws_test laws_test.c && build/laws_test",
    test: include_str!("unit_test/c.txt"),
    sibling: "        {REJOIN_TEXT($value$), REJOIN_TEXT($type$), LAW_PAIRS($metadata$), $time$u, {0}},",
    entry: "{REJOIN_TEXT($name$), REJOIN_TEXT($value$)}",
    ancestor: r#"{REJOIN_TEXT("ancestor"), REJOIN_TEXT($value$)}"#,
    no_ancestor: "",
    merge: "LAW_MERGE($terms$)",
    escapes: Escapes::Octal,
};

const ZIG: Syntax = Syntax {
    file: "laws_test.zig",
    command: "zig test laws_test.zig",
    test: include_str!("unit_test/zig.txt"),
    sibling: "        law.sibling($value$, $type$, $time$, &.{$metadata$}),",
    entry: ".{ .name = .of($name$), .value = .of($value$) }",
    ancestor: "$value$, ",
    no_ancestor: "null, ",
    merge: "try law.merge(&.{ $terms$ })",
    escapes: Escapes::Hex,
};

const ASSEMBLYSCRIPT: Syntax = Syntax {
    file: "laws.test.ts",
    command: "asc laws.test.ts --runtime stub --exportStart start --bindings esm -o build/laws.wasm && node build/laws.js",
    test: include_str!("unit_test/assemblyscript.txt"),
    sibling: "      { value: bytes($value$), contentType: $type$, writtenAtMs: $time$, metadata: [$metadata$] },",
    ancestor: "bytes($value$), ",
    no_ancestor: "null, ",
    ..JAVASCRIPT
};

const JAVASCRIPT: Syntax = Syntax {
    file: "laws.test.mjs",
    command: "node --test laws.test.mjs",
    test: concat!(
        "\n{\n  const { resolver } = await import(\"./resolver.js\");\n",
        include_str!("unit_test/javascript.txt")
    ),
    sibling: "      sibling(bytes($value$), $type$, $time$, [$metadata$]),",
    entry: "[$name$, $value$]",
    ancestor: r#"{ name: "ancestor", value: bytes($value$) }"#,
    no_ancestor: "",
    merge: "merge([$terms$])",
    escapes: Escapes::Braces,
};

/// Tests the compiler's output, so that the project needs no type declarations for Node.js.
const TYPESCRIPT: Syntax = Syntax {
    command: "tsc -p . && node --test laws.test.mjs",
    test: concat!(
        "\n{\n  const { resolver } = await import(\"./build/resolver.js\");\n",
        include_str!("unit_test/javascript.txt")
    ),
    ..JAVASCRIPT
};

const PYTHON: Syntax = Syntax {
    file: "test_laws.py",
    command: "rm -rf build/bindings && componentize-py -d wit -w {{world}} bindings build/bindings && PYTHONPATH=build/bindings python3 -m unittest test_laws",
    test: include_str!("unit_test/python.txt"),
    sibling: "            Sibling(b$value$, $type$, [$metadata$], $time$, []),",
    entry: "($name$, $value$)",
    ancestor: r#"Extra("ancestor", b$value$)"#,
    no_ancestor: "",
    merge: "self.merge([$terms$])",
    escapes: Escapes::EightDigits,
};

const GO: Syntax = Syntax {
    file: "laws_test.go",
    command: "go test .",
    test: include_str!("unit_test/go.txt"),
    sibling: "\t\t{$value$, $type$, $time$, entries{$metadata$}},",
    entry: "$name$: $value$",
    ancestor: "[]byte($value$), ",
    no_ancestor: "nil, ",
    merge: "merge($terms$)",
    escapes: Escapes::Hex,
};

impl Syntax {
    fn code(&self, equation: &Equation) -> String {
        let siblings = equation.siblings.iter().map(|each| self.sibling(each));
        let ancestor = equation.ancestor.as_ref();
        let extras = ancestor.map(|it| fill(self.ancestor, &[("value", self.escapes.bytes(it))]));
        let mut values = vec![
            ("key", self.escapes.bytes(&equation.key)),
            ("params", self.escapes.bytes(&equation.params)),
            (
                "extras",
                extras.unwrap_or_else(|| self.no_ancestor.to_owned()),
            ),
            ("siblings", siblings.collect::<Vec<_>>().join("\n")),
            ("left", self.term(&equation.left)),
            ("right", self.term(&equation.right)),
        ];
        // Two counterexamples of one law need different names in one file.
        let mut hasher = DefaultHasher::new();
        values.hash(&mut hasher);
        let name = format!("law_{}_{:06x}", equation.law, hasher.finish() >> 40);
        values.push(("name", name.replace('-', "_")));
        fill(self.test, &values)
    }

    fn sibling(&self, version: &Version) -> String {
        let text = |text| self.escapes.text(text);
        let entries = version.metadata.iter();
        let entries = entries
            .map(|(name, value)| fill(self.entry, &[("name", text(name)), ("value", text(value))]));
        let value = version.bytes().map_or(&[][..], |bytes| bytes);
        let values = [
            ("value", self.escapes.bytes(value)),
            ("type", text(&version.content_type)),
            ("time", version.written_at_ms.to_string()),
            ("metadata", entries.collect::<Vec<_>>().join(", ")),
        ];
        fill(self.sibling, &values)
    }

    fn term(&self, term: &Term) -> String {
        match term {
            Term::Sibling(place) => format!("s[{place}]"),
            Term::Resolve(terms) => {
                let terms: Vec<String> = terms.iter().map(|term| self.term(term)).collect();
                fill(self.merge, &[("terms", terms.join(", "))])
            }
        }
    }
}

/// How a string literal holds what is not printable ASCII.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Escapes {
    /// `\377`, and text as UTF-8. In C a hexadecimal escape would take in the digits that follow it.
    Octal,
    /// `\xff`, and text as UTF-8.
    Hex,
    /// `\xff`, and `\u{e4}` in text.
    Braces,
    /// `\xff`, and `\U000000e4` in text.
    EightDigits,
}

impl Escapes {
    fn bytes(self, bytes: &[u8]) -> String {
        let escaped: String = bytes.iter().map(|byte| self.byte(*byte)).collect();
        format!("\"{escaped}\"")
    }

    fn text(self, text: &str) -> String {
        if matches!(self, Self::Octal | Self::Hex) {
            return self.bytes(text.as_bytes());
        }
        let escaped = text.chars().map(|character| match self {
            _ if character.is_ascii() => self.byte(character as u8),
            Self::Braces => character.escape_unicode().to_string(),
            _ => format!("\\U{:08x}", u32::from(character)),
        });
        format!("\"{}\"", escaped.collect::<String>())
    }

    fn byte(self, byte: u8) -> String {
        match byte {
            b'\n' | b'"' | b'\\' => byte.escape_ascii().to_string(),
            // Two question marks may start a trigraph.
            b'?' if self == Self::Octal => "\\?".to_owned(),
            b' '..=b'~' => char::from(byte).to_string(),
            _ if self == Self::Octal => format!("\\{byte:03o}"),
            _ => format!("\\x{byte:02x}"),
        }
    }
}

/// Replaces each `$name$` in one pass, so that a `$` in a value stays as it is.
fn fill(pattern: &str, values: &[(&str, String)]) -> String {
    let value = |wanted| {
        let found = values.iter().find(|(name, _)| *name == wanted);
        found.expect("every placeholder has a value").1.as_str()
    };
    let parts = pattern.split('$').enumerate();
    let parts = parts.map(|(place, part)| if place % 2 == 0 { part } else { value(part) });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_byte_ends_a_literal_or_joins_an_escape() {
        let bytes = b"\"\\\n\x001\xffa??/";
        assert_eq!(Escapes::Hex.bytes(bytes), r#""\"\\\n\x001\xffa??/""#);
        assert_eq!(Escapes::Octal.bytes(bytes), r#""\"\\\n\0001\377a\?\?/""#);
    }

    #[test]
    fn text_is_escaped_in_the_unit_of_the_language() {
        assert_eq!(Escapes::Octal.text("ä"), r#""\303\244""#);
        assert_eq!(Escapes::Hex.text("ä"), r#""\xc3\xa4""#);
        assert_eq!(Escapes::Braces.text("\rä"), r#""\x0d\u{e4}""#);
        assert_eq!(Escapes::EightDigits.text("\u{1f350}"), r#""\U0001f350""#);
    }

    #[test]
    fn every_language_keeps_a_value_that_looks_like_a_placeholder() {
        let mut sibling = Version::value("$left$", u64::MAX);
        sibling.metadata.insert("ä".into(), "$".into());
        let equation = Equation {
            law: "idempotent",
            key: "$".into(),
            params: "$".into(),
            ancestor: Some("$".into()),
            siblings: vec![sibling],
            left: Term::Resolve(vec![Term::Sibling(0), Term::Sibling(0)]),
            right: Term::Sibling(0),
        };
        for syntax in [
            RUST,
            C,
            ZIG,
            ASSEMBLYSCRIPT,
            JAVASCRIPT,
            TYPESCRIPT,
            PYTHON,
            GO,
        ] {
            let code = syntax.code(&equation);
            assert!(code.is_ascii() && code.contains("\"$left$\""), "{code}");
            assert!(code.contains("18446744073709551615"), "{code}");
        }
        assert!(render(Language::Wat, "edits-plugin", &equation).is_none());
        let python = render(Language::Python, "edits-plugin", &equation).expect("a test");
        assert!(python.command.contains(" -w edits-plugin "));
    }
}
