//! Files as other programs write them, from their bytes to the keys and values that an import would send.

use super::content::ViewShape;
use super::expiry;
use super::line::RecordExpiry;
use super::parser::RecordParser;
use crate::arguments::data::ImportArgs;
use crate::lines::options::InputOptions;
use crate::lines::reader::read_records;
use crate::lines::record::InputRecord;
use clap::{Args as _, Command, FromArgMatches as _};
use rejoin_wire::proto::v1 as proto;
use std::io::{self, Cursor};
use std::path::Path;

/// Options, the file, its records as `key=value` or `!` if refused, and part of a message; empty if there is to be none.
type Case<'a> = (&'a str, &'a str, &'a str, &'a str);

const ID_AND_V: &str = "--key-field id --value-field v";

fn read(file: impl Into<Vec<u8>>, options: &InputOptions) -> io::Result<Vec<InputRecord>> {
    let mut records = Vec::new();
    let source = Box::new(Cursor::new(file.into()));
    read_records(source, Path::new("-"), options, &mut |record, _| {
        records.push(record);
        Ok(())
    })?;
    Ok(records)
}

fn check(shape: Option<ViewShape>, shared: &str, cases: &[Case<'_>]) {
    let mut failures = Vec::new();
    for (options, file, expected, message) in cases {
        let line = format!("import bucket {shared} {options}");
        let matches = ImportArgs::augment_args(Command::new("import"))
            .try_get_matches_from(line.split_whitespace())
            .expect("options");
        let arguments = ImportArgs::from_arg_matches(&matches).expect("options");
        let properties = proto::Properties::default();
        let (mut parser, input) = RecordParser::new(&arguments, &properties, shape);
        let records = read(*file, &input).expect(file);
        records.iter().for_each(|record| parser.observe(record));
        let mut said = String::new();
        let stored = Vec::from_iter(records.into_iter().map(|it| {
            match it
                .text
                .and_then(|text| parser.parse(&text, it.place, &it.origin))
            {
                Ok((key, (record, content))) => {
                    let value = String::from_utf8_lossy(&record.values[0].bytes);
                    let value = content.as_ref().map_or(&*value, |it| it.json());
                    format!("{}={value}", String::from_utf8_lossy(&key))
                }
                Err(error) => {
                    said += &error;
                    "!".to_owned()
                }
            }
        }))
        .join("|");
        said.extend(input.notes.after(0).iter().map(ToString::to_string));
        if stored != *expected || !said.contains(message) || said.is_empty() != message.is_empty() {
            failures.push(format!("{options} {file:.200?}: {stored:.200?} {said}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn quotes_swallow_no_row_unnoticed() {
    #[rustfmt::skip]
    let cases = [
        ("", "id\tv\n1\t\"a\n2\tb\n3\t5\"\n4\td\n", "1=\"a|2=b|3=5\"|4=d", "--quotes"),
        ("--quotes csv", "id\tv\n1\t\"a\n2\tb\"\n", "1=a\n2\tb", ""),
        ("", "id,v\n1,\"a\n2,5\"\n", "!", "--quotes text"),
        ("--quotes csv", "id,v\n1,\"a\n2,5\"\n", "1=a\n2,5", ""),
        ("", "id,v\n1,\"a\n2,b,c\n3\"", "!", "--quotes text"),
        ("--quotes text", "id;v\n1;\"a\n2;5\"\n", "1=\"a|2=5\"", ""),
        ("", "id,v\n1,\"Main St\nSalem, OR\"\n2,5\" disk", "1=Main St\nSalem, OR|2=5\" disk", ""),
        ("", "id\tv\r\n1\t\"a\n\n\"\"b\"\"\"\r\n", "1=a\n\n\"b\"", ""),
        ("", "id\tv\n1\t\"Heroes\"\n", "!", "--quotes text"),
        ("--quotes csv", "id\tv\n1\t\"Heroes\"\n", "1=Heroes", ""),
        ("", "id\tv\n1\t\"Al\" Y\n2\tb", "!|2=b", "--quotes text"),
        ("", "id|v\n1|\"Bert\"\n", "!", "--quotes text"),
        ("", "id,v\nanna,\"a\nbert2,b\"\n", "!", "--quotes text"),
        ("", "id\tv\tx\nA\t\"a\tx\nC1\tb\nD2\t1\"\ty\n", "!", "--quotes text"),
        ("", "v,id\n\"Main St\nSalem\",a\n", "a=Main St\nSalem", ""),
    ];
    check(None, ID_AND_V, &cases);
}

#[test]
fn escapes_of_a_database_are_named_and_read_on_request() {
    let file = "id\tv\n1\tC:\\\\a\n2\t\\N\n3\t\"x\\ny\"\n4\ta\\";
    #[rustfmt::skip]
    let cases = [
        ("", file, "!|!|!|!", "--quotes backslash"),
        ("--quotes csv", file, "1=C:\\\\a|2=\\N|3=x\\ny|4=a\\", ""),
        ("--quotes backslash", file, "1=C:\\a|!|3=\"x\ny\"|!", "\"v\" is null"),
        ("", "id\tv\n1\tC:\\Users", "1=C:\\Users", ""),
    ];
    check(None, ID_AND_V, &cases);
    #[rustfmt::skip]
    let unnamed = [
        ("", "\"id\",\"v\"\n\"1\",\\N\n", "!", "--quotes backslash"),
        ("", "\"id\",\"v\"\n\"1\",\"a\\\nb\"\n", "!", "--quotes backslash"),
        ("", "id,v\n1,a\\nb\n", "!", "--quotes backslash"),
        ("", "id,v\n1,\"\"\"a\\nb\"\"\"\n", "1=\"a\\nb\"", ""),
        ("", "id,v\n1,a\\,b\n", "!", "--quotes backslash"),
        ("", "id,v\n1,a\\,\n", "!", "--quotes backslash"),
        ("", "id|v\n1|a\nb\n", "1=a|!", "1 cell, and the header 2; if a cell has a line break"),
    ];
    check(None, ID_AND_V, &unnamed);
}

#[test]
fn dumps_of_mysql_and_postgresql_keep_their_text() {
    #[rustfmt::skip]
    let cases = [
        // mysql --batch, also with the line ends of Windows
        ("", "id\tv\n1\ta\r\\nb\n2\tc\r\n", "1=a\r\nb|2=c\r", "end the header so too"),
        ("", "id\tv\n1\ta\rb\n", "1=a\rb", ""),
        ("", "id\tv\r\n1\ta\r\\nb\r\n2\tc\r\r\n", "1=a\r\nb|2=c\r", ""),
        ("", "id\tv\n1\tNULL\n", "1=NULL", "JSON_OBJECT"),
        // INTO OUTFILE
        ("", "id\tv\n1\ta\\\nb\\\tc\n2\td\\\\\n3\te", "1=a\nb\tc|2=d\\|3=e", ""),
        ("", "\"id\",\"v\"\n\"1\",\"a,\\\"\"\n2,\"\\\\\"\n\\N,\"c\"\n", "1=a,\"|2=\\|!", "\"id\" is null"),
        ("", "id,v\n\"1\",\"a\"\n", "\"1\"=\"a\"", "quote its names"),
        ("", "\"id\",\"v\"\n\"1\\\",\"a\"\n\"2\",\"b\"\n", "!|2=b", "a quote is not closed"),
        // COPY
        ("", "id|v\n1|a\\|b\n", "1=a|b", ""),
        ("", "{\"id\":1,\"v\":\"a\\\\n\\\\\"\"}\n", "1=a\n\"", ""),
    ];
    check(None, &format!("{ID_AND_V} --quotes backslash"), &cases);
    let list = [("", "v\nSmith, Jo\n", "Smith, Jo=Smith, Jo", "")];
    check(
        None,
        "--key-field v --value-field v --quotes backslash",
        &list,
    );
    let options = InputOptions {
        has_escapes: true,
        ..InputOptions::default()
    };
    let error = read("[{}]", &options).expect_err("a refusal").to_string();
    assert!(error.contains("psql -At"), "{error}");
}

#[test]
fn commas_in_the_name_of_a_column_do_not_become_the_delimiter() {
    #[rustfmt::skip]
    let cases = [
        ("", "id\tv\tx,v,id,y\n1\ta\tb,c,d,e\n", "1=a", ""),
        ("", "id;v;f(x,v,id,y)\n1;a;b,c,d,e\n", "1=a", ""),
        ("", "id\t,v\t,1) x\n1\t,a\t,b\n", "1=a", "--spaces"),
    ];
    check(None, ID_AND_V, &cases);
}

#[test]
fn a_list_loses_no_value_that_looks_blank() {
    #[rustfmt::skip]
    let cases = [
        ("", "v\na\n\"\"\n\n \nb\n", "a=a|!|b=b", "empty"),
        ("--spaces keep", "v\na\n\n \nb\n\u{1a}", "a=a| = |b=b", ""),
        ("--quotes backslash", "v\na\n \n", "a=a|!", "--spaces"),
    ];
    check(None, "--key-field v --value-field v", &cases);
}

#[test]
fn a_further_header_with_numbers_or_other_spellings_is_noticed() {
    let years = "id,2024,2025\na,1,2\nid,2025,2026\nb,4,3";
    #[rustfmt::skip]
    let cases = [
        ("", years, "a=2|!|b=3", "--headers joined"),
        ("--headers joined", years, "a=2|b=4", "another header"),
        ("", "id,2024,2025\na,1,2\n2026,id,2025", "a=2|!", "--headers joined"),
        ("", "id,2024,2025\na,2024,2025", "a=2025", ""),
    ];
    check(None, "--key-field id --value-field 2025", &cases);
    #[rustfmt::skip]
    let cases = [
        ("", "email,first,last\na,b,c\nE-Mail,Last Name,firstName", "a=b|!", "looks like a header"),
        ("", "email,first,last\na@mail.example,Ann,Last", "a@mail.example=Ann", ""),
    ];
    check(None, "--key-field email --value-field first", &cases);
    let list = [
        ("", "word\na\nword\nb", "a=a|!|b=b", "--headers first"),
        (
            "--headers first",
            "word\na\nword\nb",
            "a=a|word=word|b=b",
            "",
        ),
    ];
    check(None, "--key-field word --value-field word", &list);
}

#[test]
fn each_part_of_joined_tables_is_read_by_its_own_header() {
    for (second, message) in [
        ("id,v\n2,b", "further header"),
        ("\u{feff}id,v\n2,b", ""),
        ("ID,V\n2,b", "further header"),
        ("v,id\nb,2", "another header"),
        ("\u{feff}\"v\",\"id\"\nb,2", "another header"),
        ("x,v,id\n0,b,2", "another header"),
        ("sep=;\nv;id\nb;2", "another header"),
        ("#TYPE System.Object\nid,v\n2,b", "comments"),
        ("Second report\n\nid\tv\n2\tb", "above a further header"),
    ] {
        let file = format!("id,v\n1,a\n{second}");
        check(None, ID_AND_V, &[("", &file, "1=a|2=b", message)]);
    }
    #[rustfmt::skip]
    let cases = [
        ("", "id,x,v\n1,0,a\nv,id\nb,2", "1=a|2=b", "another header"),
        ("", "id,v\n1,av,id\nb,2", "!|2=b", "line end"),
        ("", "id,v\nID,Idaho\n7,id", "!|7=id", "looks like a header"),
        ("", "id,v\nid,Indonesian", "!", "looks like a header"),
        ("", "id,v\n1,a\nNULL,b", "1=a|!", "missing value"),
        ("--headers first", "id,v\nid,Indonesian", "id=Indonesian", ""),
    ];
    check(None, ID_AND_V, &cases);
}

#[test]
fn a_row_that_may_be_data_is_stored_or_reported() {
    #[rustfmt::skip]
    let cases = [
        ("", "id,v,x\na,b,c\nd,id,V\ne,f,g", "a=b|!|e=f", "--headers joined"),
        ("--headers joined", "id,v,x\na,b,c\nd,id,V\ne,f,g", "a=b|f=g", "another header"),
        ("", "id,v,x\n1,b,c\nd,ID,v\ne,2,g", "1=b|2=g", "another header"),
        ("", "id,v\na,b\nId,V", "a=b|!", "--headers"),
        ("--headers first", "id,v\na,b\nv,id\nc,d", "a=b|v=id|c=d", ""),
        ("", "id,v\n1,a\nname,nr\nb,2", "1=a|!|b=2", "looks like a header"),
        ("", "id,v\na,lost, v, id\nb,c", "!|b=c", "4 cells"),
        ("", "Report\nid,v\na,x\nb,\nid,v\nc,y", "a=x|!|c=y", "like a title"),
        ("", "id,v\n--,\n1,\"a\"", "--=|1=a", ""),
        ("", "id,v\n--,--\n1,\"a, b\"", "1=a, b", "--headers first"),
        ("", "id,v\n# of users,1,200", "!", "3 cells"),
        ("", "id\tv\nmake\t\"all:\n\tcc\"", "!", "--quotes"),
        ("", "id\tv\na\t\"a\nb7\tc\"", "!", "--quotes"),
    ];
    check(None, ID_AND_V, &cases);
}

#[test]
fn data_above_the_header_stops_the_import() {
    let options = InputOptions {
        columns: vec!["id".to_owned()],
        ..InputOptions::default()
    };
    for (file, message) in [
        ("a1,Anna\nb2,Bert\nid,name\nz3,Zoe\n", "looks like data"),
        ("Id,Name\nid,Indonesian\nit,Italian\n", "another case"),
    ] {
        let error = read(file, &options).expect_err(file).to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn layout_of_a_table_is_not_data() {
    #[rustfmt::skip]
    let cases = [
        ("", "v, id\nAnna, 7\n\" a\", \"8,9\"", "7=Anna|8,9= a", "--spaces keep"),
        ("--spaces keep", "v, id\nAnna, 7", " 7=Anna", ""),
        ("", "v,id\n a,7\u{a0}", "!", "--spaces trim"),
        ("--spaces trim", "v,id\n a,\t7\u{a0}", "7=a", ""),
        ("", "Users,\n,\nid,v\n1,a\nMore,\nid,v\n2,", "1=a|2=", "above a header"),
        ("", "#TYPE X\n\"id\",\"v\"\n\"1\",\"a\"\n# end", "1=a", "row 4: warning: comments"),
        ("", " id | v\n----+----\n  1 | \"a\n(1 row)\n", "1=\"a", "row counts"),
        ("", "id,v\n--,-\n  1,a \n\n(1 rows affected)", "1=a", "row counts"),
        ("", "id,v\n#fff,a\nTotal,3\n4", "#fff=a|!|!", "a total"),
        ("--headers first", "id,v\na,1\nTotal,3", "a=1|Total=3", "a total"),
        ("", "id,v\n1, \"a\"", "!", "--spaces"),
        ("", "# columns: x,v,id\n# more\nid,v,x\n1,a,b", "1=a", "row 1: warning: rows above"),
        ("", "Sorted by:,v,id\nid,v,x\n1,a,b", "1=a", "above a header"),
        ("", "Name:,Sales\nDate:,2026-01-01\n\nid,v\n1,a", "1=a", "above a header"),
        ("", "# x,id,v\n0,1,a", "1=a", ""),
    ];
    check(None, ID_AND_V, &cases);
}

#[test]
fn an_odd_value_among_numbers_is_refused_wherever_it_stands() {
    for odd in [
        "N/A", "NULL", "NaN", "\\\\N", "#DIV/0!", "$12.50", "12%", "(12)", "-", "tbd",
    ] {
        for shape in [ViewShape::Offer, ViewShape::Count] {
            let table = format!("id,v\na,{odd}\nb,1\nc,2\nd,3\ne,{odd}");
            check(
                Some(shape),
                ID_AND_V,
                &[("--quotes csv", &table, "!|b=1|c=2|d=3|!", "--numbers")],
            );
        }
    }
    #[rustfmt::skip]
    let offers = [
        ("", r#"[{"id":1,"v":"N/A"},{"id":2,"v":5},{"id":3,"v":"7"}]"#, "!|2=5|!", "as a string"),
        ("", "id,v\na,2026-01-31\nb,NULL", "a=\"2026-01-31\"|!", "--numbers"),
        ("", "id,v\na,2026-01-31\nb,TBD", "a=\"2026-01-31\"|!", "word among dates"),
        ("", "id,v\na,Anna\nb,Bert", "a=\"Anna\"|b=\"Bert\"", ""),
        ("", r#"{"id":1,"v":"007"}"#, "!", "as a string"),
        ("", "id,v\na,Anna\nb,Bert\nc,7", "a=\"Anna\"|b=\"Bert\"|!", "mix numbers and strings"),
        ("", "id,v\na,1.23457E+15\nb,1.25E+01", "!|b=1.25E+01", "lost digits"),
        ("", "id,v\na,1.200", "a=1.200", ""),
        ("", "id,v\na,1.250\nb,\"1,2\"", "!|!", "--numbers"),
        ("", "id,v\na,1\nb,2\nc,2-Jan", "a=1|b=2|!", "--numbers"),
        ("", "id;v\na;1.200", "!", "decimal-comma"),
        ("", "id;v\na;1.200\nb;3,5", "a=1200|b=3.5", "decimal mark"),
        ("--numbers decimal-comma", "id;v\na;1.200 €\nb;1.5", "a=1200|!", "-1200,5"),
        ("--numbers decimal-point", "id;v\na;($1,200.50)\nb;1,5", "a=-1200.5|!", "-1200.5"),
        ("--numbers text", "id,v\na,1.2.3\nb,7", "a=\"1.2.3\"|b=\"7\"", ""),
    ];
    check(Some(ViewShape::Offer), ID_AND_V, &offers);
    for (dates, message) in [
        (
            "31-01-2026|31-Jan-26|Jan 5 2026|1/31/2026|2026-1-5|9:05",
            "year first",
        ),
        ("2026-01-31T09:05|2026/01/31|09:05|April|123e4567-e89b", ""),
    ] {
        for date in dates.split('|') {
            let file = format!("id,v\na,{date}");
            let text = format!("a=\"{date}\"");
            let stored = if message.is_empty() { &text } else { "!" };
            check(
                Some(ViewShape::Offer),
                ID_AND_V,
                &[
                    ("", &file, stored, message),
                    ("--numbers text", &file, &text, ""),
                ],
            );
        }
    }
    #[rustfmt::skip]
    let counts = [
        ("", r#"[{"id":1,"v":12.0},{"id":2,"v":{"$numberDouble":"1.5E+06"}},{"id":3,"v":1.5}]"#, "1=12|2=1500000|!", "integer"),
        ("", "id;v\na;1.000\nb;007\nc;1.23E+15", "!|b=7|!", "--numbers"),
    ];
    check(Some(ViewShape::Count), ID_AND_V, &counts);
    let sets = r#"[{"id":1,"v":{"SS":["1"]}},{"id":2,"v":{"NS":["1"]}}]"#;
    check(
        Some(ViewShape::Set),
        ID_AND_V,
        &[("", sets, r#"1=["1"]|2=[1]"#, "")],
    );
    for (shape, wrapped) in [
        (ViewShape::Set, r#"[{"$numberInt":"1"}]"#),
        (ViewShape::Map, r#"{"M":{}}"#),
    ] {
        let file = format!(r#"{{"id":1,"v":{wrapped}}}"#);
        let stored = format!("1={wrapped}");
        check(Some(shape), ID_AND_V, &[("", &file, &stored, "wrappers")]);
    }
}

#[test]
fn records_are_found_inside_an_object_with_all_their_digits() {
    for (options, layout, message) in [
        (
            "",
            "{\"total_rows\":2,\"rows\":[\r\n<,\r\n>\r\n]}",
            "\"rows\"",
        ),
        (
            "",
            r#"{"Items":[]}{"Items":[<],"Count":1} {"Items":[>]}"#,
            "\"Items\"",
        ),
        (
            "",
            "{\n \"hits\": {\"total\": {}, \"hits\": [<, >]}\n}",
            "hits.hits",
        ),
        ("", r#"{"users":{"x":<,"y":>}}"#, "\"users\""),
        (
            "--records data.users",
            r#"[{"data":{"users":[<],"posts":[<]}},{"data":{"users":[>]}}]"#,
            "",
        ),
    ] {
        let file = layout
            .replace('<', r#"{"id":9007199254740993,"v":1.10}"#)
            .replace('>', r#"{"id":2,"v":"]"}"#);
        check(
            None,
            ID_AND_V,
            &[(options, &file, "9007199254740993=1.10|2=]", message)],
        );
    }
    let late_key = format!(
        r#"{{"rows":[{}{{}}],"id":1,"v":2}}"#,
        r#"{"id":0},"#.repeat(9000)
    );
    #[rustfmt::skip]
    let cases = [
        (ID_AND_V, late_key.as_str(), "1=2", "--records rows"),
        (ID_AND_V, "{\"rows\":[{\"id\":5}]}\n{\"id\":1,\"v\":2}", "!|1=2", "missing"),
        (ID_AND_V, r#"{"a":[{"id":1}],"b":[{"id":2}]}"#, "!", "--records a or b"),
        (ID_AND_V, r#"{"x":{"v":1},"y":{"v":2}}"#, "!", "--records . --key-field @key"),
        (ID_AND_V, r#"{"a":{"users":{"x":{"id":1}}}}"#, "!", "--records a.users"),
        ("--records . --key-field @key", r#"{"x": {"v": 1}, "y": 2}"#, r#"x={"v":1}|y=2"#, ""),
        ("--records a --key-field @key", r#"{"a":[null,5,null,6]}"#, "1=5|3=6", "nulls"),
        (ID_AND_V, r#"{"rows":[{"id":1,"v":2}],"more":[{"ID":3}]}"#, "1=2|!", "may be records too"),
        ("--records row --key-field id", r#"{"rows":[{"id":1}]}"#, "!", "check --records"),
    ];
    check(None, "", &cases);
}

#[test]
fn ids_become_the_keys_that_their_database_shows() {
    #[rustfmt::skip]
    let cases = [
        ("", r#"{"$binary":{"base64":"ABEiM0RVZneImaq7zN3u/w==","subType":"04"}}"#, "00112233-4455-6677-8899-aabbccddeeff=0", ""),
        ("", r#"{"$binary":"ABEiM0RVZneImaq7zN3u/w==","$type":"03"}"#, "!", "byte order"),
        ("--numbers text", r#"{"$binary":"ABEiM0RVZneImaq7zN3u/w==","$type":"03"}"#, "00112233-4455-6677-8899-aabbccddeeff=0", ""),
        ("", r#"{"B":"AP8="} 1.234567E+06 {"$numberDouble":"7.0"}"#, "00ff=0|1234567=0|7=0", ""),
        ("", "1.10 7.0", "!|!", "--numbers decimal-point"),
        ("--numbers text", "1.10 1.23457E+15", "1.10=0|1.23457E+15=0", ""),
        ("--numbers decimal-point", "7.0 1.7E+12 1.23457E+15", "7=0|1700000000000=0|!", "lost digits"),
        ("", "1.23457E+15 1.23457e15 1.23457E+11 1.2345678901234567e+18", "!|!|!|!", "lost digits"),
        ("", r#"1.234567890123456E+15 {"$numberDouble":"1.7E+12"} "7.0""#, "1234567890123456=0|1700000000000=0|7.0=0", ""),
        ("", r#"7 "7""#, "7=0|7=0", "same key"),
        ("--key-field id", "9 10", "9/9=0|10/10=0", "--key-digits"),
        ("--key-digits 2", r#"{"N":"9"} 0.25 10 100 -1"#, "09=0|00.25=0|10=0|!|!", "raise --key-digits"),
    ];
    for (options, ids, keys, message) in cases {
        let file = String::from_iter(
            ids.split(' ')
                .map(|id| format!("{{\"id\":{id},\"v\":0}}\n")),
        );
        check(None, ID_AND_V, &[(options, &file, keys, message)]);
    }
}

#[test]
fn an_id_that_its_export_has_damaged_is_refused_unless_it_is_declared_text() {
    let damaged = "1.23457E+15 1,23457E+15 1.23457E15 1E+15 7.0 ObjectId(5f) NULL null None #N/A #REF! undefined";
    for id in damaged.split(' ') {
        let file = format!("id;v\n{id};a\n1e3;b\nNA;3");
        let kept = format!("{id}=a|1e3=b|NA=3");
        let cases = [
            ("", file.as_str(), "!|1e3=b|NA=3", "--numbers text"),
            (
                "--spaces trim",
                &file.replace(";a", " ;a"),
                "!|1e3=b|NA=3",
                "--numbers text",
            ),
            ("--numbers text", &file, &kept, ""),
        ];
        check(None, ID_AND_V, &cases);
    }
    #[rustfmt::skip]
    let exported = [
        ("", r#"{"key":1.23457E+15,"value":"a"}"#, "!", "as a string"),
        ("", r#"{"key":"1.23457E+15","value":"a"}"#, "1.23457E+15=a", ""),
    ];
    check(None, "", &exported);
}

#[test]
fn an_expiry_is_read_in_any_unit_and_a_duration_is_not_one() {
    let at = Some(RecordExpiry::AtMs(1_893_456_000_000));
    #[rustfmt::skip]
    let groups = [
        (at, r#"1893456000|1.893456E+09|1893456000000|1893456000000000|1893456000000000000|{"N":"1893456000"}"#),
        (at, r#""2030-01-01"|"2030-01-01 01:00:00+01"|{"$date":"2030-01-01T00:00:00Z"}|{"$date":{"$numberLong":"1893456000000"}}"#),
        (Some(RecordExpiry::AtMs(253_402_300_799_000)), r#"253402300799|"9999-12-31T23:59:59Z""#),
        (at, r#"{"_seconds":1893456000,"_nanoseconds":0}"#),
        (Some(RecordExpiry::AtMs(0)), r#""-infinity"|"-Infinity""#),
        (Some(RecordExpiry::Never), r#""infinity"|"0000-00-00 00:00:00"|null|0|-1|""|{"NULL":true}"#),
        (None, r#"3600|"01/02/2030"|true"#),
    ];
    for (expected, spellings) in groups {
        for json in spellings.split('|') {
            assert_eq!(expiry::parse(json, &|_| {}), expected, "{json}");
        }
    }
    #[rustfmt::skip]
    let cases = [
        (ID_AND_V, r#"{"id":1,"v":2,"Item":{"ttl":{"N":"1893456000"}}}"#, "1=2", "--expiry-field Item.ttl"),
        ("", r#"{"key":1,"value":2,"expires_at_ms":1893456000}"#, "!", "in seconds"),
        ("", r#"{"key":1,"value":2,"expires_at_ms":3600000}"#, "!", "ttl_ms"),
    ];
    check(None, "", &cases);
    #[rustfmt::skip]
    let durations = [
        ("", "id,v,t\n1,a,3600", "!", "--lifetime-in"),
        ("", "id,v,t\n1,a,604800000", "!", "--lifetime-in"),
        ("", "id,v,t\n1,a,9592000000", "1=a", "--lifetime-in"),
        ("--lifetime-in seconds", "id,v,t\n1,a,3600\n2,b,1893456000", "1=a|!", "since 1970"),
        ("--lifetime-in seconds", "id,v,t\n1,a,400000000", "1=a", "without an expiry"),
        ("--lifetime-in seconds", "id,v,t\n1,a,0", "1=a", "have expired"),
        ("--if-exists replace", "id,v,t\n1,a,2023-11-14T00:00:00Z", "1=a", "delete their keys"),
    ];
    check(None, &format!("{ID_AND_V} --expiry-field t"), &durations);
    for (json, unit_ms, expected) in [
        ("1.5", 1000, RecordExpiry::AfterMs(1500)),
        (r#""604800000""#, 1, RecordExpiry::AfterMs(604_800_000)),
        ("-1", 1, RecordExpiry::Never),
        ("0", 1000, RecordExpiry::AtMs(0)),
        ("-2", 1, RecordExpiry::AtMs(0)),
    ] {
        assert_eq!(
            expiry::parse_lifetime(json, unit_ms, &|_| {}),
            Some(expected),
            "{json}"
        );
    }
}

#[test]
fn an_object_inside_one_that_spans_lines_is_no_record() {
    let long = format!(
        "{{\"id\":1,\"x\":[\n{}{{\"id\":9,\"v\":9}}\n],\"v\":1}}\n{{\"id\":2,\"v\":2}}",
        "0,\n".repeat(100)
    );
    #[rustfmt::skip]
    let cases = [
        ("", "{\"id\":1,\"v\":\n {\"id\":9, \"v\":9}\n}\n{\"id\":2,\"v\":2}", r#"1={"id":9,"v":9}|2=2"#, ""),
        ("", "{\"id\":1,\n\"v\":[\n{\"id\":9,\"v\":9}\n]}", r#"1=[{"id":9,"v":9}]"#, "--records v"),
        ("", "{\"id\":1,\"v\":1}\r\n{\"id\":2,\r\n\r\n\"v\":[\r\n{\"id\":9,\"v\":9}\r\n]}", r#"1=1|2=[{"id":9,"v":9}]"#, ""),
        ("", "{\"id\":1,\"v\":1}\n{\n\"id\":2,\"v\":\n{\"id\":9,\"v\":9}\n}", r#"1=1|2={"id":9,"v":9}"#, ""),
        ("", "{ \"id\":1\n, \"v\":\"}\"\n}, {\"id\":2,\n\"v\":2},", "1=}|2=2", ""),
        ("", long.as_str(), "1=1|2=2", ""),
        // It is not valid, or not closed, so each of its lines is reported.
        ("", "{\"id\":1,\"v\":\n{\"id\":9,\"v\":9}\n,}\n{\"id\":2,\"v\":2}", "!|!|!|2=2", "inside an object"),
        ("", "{\"id\":1,\n\"v\":\n{\"id\":9,\"v\":9}\n{\"id\":2,\"v\":2}", "!|!|!|2=2", "inside an object"),
        ("", "{\"id\":0} {\"id\":1,\"v\":\n{\"id\":9,\"v\":9}\n}\n{\"id\":2,\"v\":2}", "!|!|!|2=2", "inside an object"),
        ("", "{\"id\":0,\"v\":0}\nx = {\"id\":1,\"v\":\n{\"id\":9,\"v\":9}\n}", "0=0|!|!|!", "inside an object"),
        ("", "{\"id\":1,\"v\": // 5\" }\n{\"id\":9,\"v\":9}\n}\n{\"id\":2,\"v\":2}", "!|!|!|2=2", "inside an object"),
        ("", "{\"id\":1,\"v\":\n# a\n/* b\n} */\n{\"id\":9,\"v\":9}\n}\n{\"id\":2,\"v\":2}", "!|!|!|!|!|!|2=2", "inside an object"),
        ("", "{\"id\":1,\"s\":\"a\nb\",\"v\":\n{\"id\":9,\"v\":9}\n}\n{\"id\":2,\"v\":2}", "!|!|!|!|2=2", "inside an object"),
    ];
    check(None, ID_AND_V, &cases);
    let export = "{\"key\":\"a\",\"value\":\n{\"key\":\"b\",\"value\":1}\n}";
    check(None, "", &[("", export, r#"a={"key":"b","value":1}"#, "")]);
}

#[test]
fn a_line_that_is_cut_off_takes_no_other_with_it() {
    let whole = r#"{"id":1,"x":[{"y":"z"},2],"v":1}"#;
    for length in 1..whole.len() {
        let cut = &whole[..length];
        let file = format!(
            "{{\"id\":0,\"v\":0}}\n{cut}\n{cut}\n{{\"id\":2,\"v\":2}}\n{{\"id\":3,\"v\":3}}\n{cut}\n{{\"id\":4,\"v\":4}}"
        );
        let stored = "0=0|!|!|2=2|3=3|!|4=4";
        check(None, ID_AND_V, &[("", &file, stored, "not a JSON object")]);
    }
}

#[test]
fn a_bad_record_of_an_array_names_its_line_and_the_others_are_read() {
    #[rustfmt::skip]
    let cases = [
        ("", "[{\"id\":1,\"v\":1},\r\n{\"id\":2,\"v\":[NaN,\"\t\\x\\\"]\"]},\r\n{\"id\":3,\"v\":3},]", "1=1|!|3=3", "on line 2"),
        ("", "{\n\"id\":1,\"v\":1,\n}\n{\n\"id\":2,\"v\":2\n}", "!|2=2", "on line 3"),
        ("", "{\"id\":1,\"v\":1}\n{\n\"id\" 2}", "1=1|!|!", "on line 3"),
    ];
    check(None, ID_AND_V, &cases);
    let options = InputOptions {
        record_bytes_max: 16,
        ..InputOptions::default()
    };
    let file = [
        br#"[{"a":"more than sixteen bytes"},"caf"#,
        &b"\xe9\",7]"[..],
    ];
    let records = read(file.concat(), &options).expect("an array");
    let texts = Vec::from_iter(records.into_iter().map(|it| it.text));
    assert!(matches!(&texts[..], [Err(long), Err(western), Ok(last)]
        if long.contains("longer than") && western.contains("--encoding") && last == "7"));
}

#[test]
fn a_byte_that_its_encoding_lacks_stops_the_import_at_its_line() {
    let options = InputOptions {
        record_bytes_max: 16,
        encoding: Some(encoding_rs::SHIFT_JIS),
        ..InputOptions::default()
    };
    let error = read(*b"{}\n{}\n\"\xff\"\n", &options).expect_err("not text");
    assert!(
        error
            .to_string()
            .starts_with("line 3 is not valid Shift_JIS")
    );
}

#[test]
fn a_cell_is_stored_as_it_is_written_or_its_row_is_refused() {
    let long = "a,\"\"\r\n".repeat(5000);
    let file = format!("id,v\r\n1,\"{long}\"\r\n2,b");
    let stored = format!("1={}|2=b", long.replace("\"\"", "\""));
    #[rustfmt::skip]
    let cases = [
        ("--quotes csv", file.as_str(), stored.as_str(), ""),
        ("", "id,v\n\"1\"x,a\n2,\"b \" \n3,\"c\"d\"\n4,\"\"", "!|2=b |!|4=", "a quote is not closed"),
        ("", "id,v\n1,a\n2,\"b", "1=a|!", "a quote is not closed"),
        ("", "id, v, x\n1, \"a,\", \"b\"\n2, \"c\n\"\"d\"\"\", e\n3, \"Al\" Y, f", "1=a,|2=c\n\"d\"|3=\"Al\" Y", "--spaces"),
    ];
    check(None, ID_AND_V, &cases);
}

#[test]
fn times_in_a_key_that_do_not_sort_cause_a_warning_and_stay_as_they_are() {
    let date = |time: &str| format!("{{\"$date\":\"2026-01-31T12:00:{time}\"}}");
    let text = |time: &str| format!("\"2026-01-31 12:00:{time}\"");
    let number = |ms: &str| format!("{{\"$date\":{{\"$numberLong\":\"{ms}\"}}}}");
    let (alone, first) = ("--key-field t", "--key-field t --key-field v");
    let padded = "--key-field t --key-digits 13";
    #[rustfmt::skip]
    let cases = [
        (alone, [date("01Z"), date("01.5Z")], "2026-01-31T12:00:01Z=0|2026-01-31T12:00:01.5Z=0", true),
        ("--key-field v --key-field t", [date("01.5Z"), date("01.55Z")], "0/2026-01-31T12:00:01.5Z=0|0/2026-01-31T12:00:01.55Z=0", true),
        (alone, [date("01.500Z"), date("01.550Z")], "2026-01-31T12:00:01.500Z=0|2026-01-31T12:00:01.550Z=0", false),
        (alone, [text("01+01"), text("02+02")], "2026-01-31 12:00:01+01=0|2026-01-31 12:00:02+02=0", true),
        (alone, [text("01+00"), text("01.5+00")], "2026-01-31 12:00:01+00=0|2026-01-31 12:00:01.5+00=0", false),
        (alone, [text("01"), text("01.5")], "2026-01-31 12:00:01=0|2026-01-31 12:00:01.5=0", false),
        (first, [text("01"), text("01.5")], "2026-01-31 12:00:01/0=0|2026-01-31 12:00:01.5/0=0", true),
        (alone, [text("01Z#a"), text("02Z#bc")], "2026-01-31 12:00:01Z#a=0|2026-01-31 12:00:02Z#bc=0", false),
        (alone, [text("01Z"), date("00Z")], "2026-01-31 12:00:01Z=0|2026-01-31T12:00:00Z=0", true),
        (alone, [number("-1"), number("-2")], "-1=0|-2=0", true),
        (alone, [number("9"), number("10")], "9=0|10=0", true),
        (padded, [number("9"), number("10")], "0000000000009=0|0000000000010=0", false),
    ];
    for (options, times, keys, warns) in cases {
        let file = String::from_iter(times.map(|time| format!("{{\"t\":{time},\"v\":0}}\n")));
        let message = if warns { "out of order" } else { "" };
        check(None, "--value-field v", &[(options, &file, keys, message)]);
    }
}
