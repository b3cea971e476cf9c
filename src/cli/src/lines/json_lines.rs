//! Reads JSON Lines, in which an object may also go on over further lines.
//!
//! Invariant: a line that was cut off takes no other with it, and an object inside a broken one is not taken for a record.

use super::backslashes::unescaped;
use super::json_value;
use super::options::InputOptions;
use super::record::RecordSink;
use super::source::InputText;
use serde::de::IgnoredAny;
use std::io;

const INNER: &str = "not a record: it is inside an object above it that is not valid JSON";

pub fn read(mut input: InputText, options: &InputOptions, sink: RecordSink<'_>) -> io::Result<()> {
    let bytes_max = options.record_bytes_max;
    // The parser has failed on this line. Starting it again at each line above would take quadratic time.
    let mut failed_line = 0;
    let mut may_be_inner = false;
    let mut is_value_due = false;
    while let Some((mut record, length)) = input.peek_line(bytes_max)? {
        if options.has_escapes {
            let unescape = |line: String| unescaped(&line)?.ok_or("the line is null".to_owned());
            record.text = record.text.and_then(unescape);
        }
        let line = record.text.as_deref().unwrap_or_default();
        let error = serde_json::from_str::<IgnoredAny>(line).err();
        let is_object = line.starts_with('{');
        let is_cut = error.as_ref().is_some_and(serde_json::Error::is_eof);
        let at_error = error.as_ref().and_then(|it| it.column().checked_sub(1));
        let has_comment =
            at_error.is_some_and(|at| matches!(line.as_bytes().get(at), Some(b'/' | b'#')));
        let is_open = line.contains('{') && (is_cut || has_comment || !line.ends_with('}'));
        let is_field_open = !is_object && line.ends_with([':', '[']);
        let mut joined = None;
        if is_object && is_cut && !options.has_escapes && record.place.number >= failed_line {
            match json_value::measure(&mut input, bytes_max)? {
                Ok(end) => joined = Some(end).filter(|end| *end > length),
                Err(fault) => {
                    failed_line = fault.line;
                    if line == "{" {
                        record.text = Err(fault.message);
                    }
                }
            }
        }
        if let Some(end) = joined {
            record.text = json_value::take(&mut input, end);
            if !may_be_inner && input.peek(1)? == b"," {
                input.consume(1);
            }
        } else {
            input.skip_line()?;
        }
        if !is_object || (error.is_some() && joined.is_none()) {
            may_be_inner |= is_open;
        } else if may_be_inner {
            // No line of JSON Lines begins as the rest of an outer object does.
            let is_continued = input.next_byte()?.is_some_and(|it| b",]}\"".contains(&it));
            may_be_inner = is_continued || is_value_due;
            if may_be_inner {
                record.text = Err(INNER.to_owned());
            }
        }
        is_value_due = is_field_open;
        sink(record, input.may_wait())?;
    }
    Ok(())
}
