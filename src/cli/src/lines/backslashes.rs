//! The escapes in cells that PostgreSQL's `COPY` and MySQL write in place of quotes.

/// Whether a cell has one of the escapes that those programs write most.
pub fn seem_escapes(cell: &[u8]) -> bool {
    cell == br"\N"
        // It may escape the delimiter or the line end that follows.
        || cell.ends_with(br"\")
        || cell
            .windows(2)
            .any(|pair| matches!(pair, [b'\\', b'\\' | b'\n' | b'n' | b'r' | b't']))
}

/// None for `\N`, which is SQL's null.
pub fn unescaped(cell: &str) -> Result<Option<String>, String> {
    if cell == r"\N" {
        return Ok(None);
    }
    let mut text = String::new();
    let mut characters = cell.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            text.push(character);
            continue;
        }
        text.push(match characters.next() {
            Some('0') => '\0',
            Some('b') => '\x08',
            Some('f') => '\x0c',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('v') => '\x0b',
            Some(mark) if !mark.is_alphanumeric() => mark,
            _ => return Err("a backslash begins no known escape; check --quotes".to_owned()),
        });
    }
    Ok(Some(text))
}
