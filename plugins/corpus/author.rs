//! What an author of resolvers in Rust has at hand: the canonical ABI by hand, lines, and one level of JSON.
//!
//! A file names itself and its samples with `plugin!` and defines `resolve`, whose answer is the merged
//! text, or `None` to keep the siblings. All claim all laws.
//!
//! Invariant: a call lives in an instance of its own, so memory is handed out and never taken back.
#![no_std]

extern crate alloc;

pub use alloc::{
    string::{String, ToString},
    vec::Vec,
};
use core::alloc::{GlobalAlloc, Layout};
use core::arch::wasm32;

/// A list or a string of the canonical ABI.
#[repr(C)]
pub struct List<T>(*const T, usize);

impl<T> List<T> {
    pub const fn of(items: &'static [T]) -> Self {
        Self(items.as_ptr(), items.len())
    }
}

#[repr(C)]
pub struct Sibling {
    value: List<u8>,
    content_type: List<u8>,
    metadata: [u32; 2],
    pub written_at_ms: u64,
    extras: [u32; 2],
}

impl Sibling {
    pub fn bytes(&self) -> &[u8] {
        // SAFETY: the list is static or was placed by the host, and nothing is freed.
        unsafe { slice(self.value.0, self.value.1) }
    }

    pub fn text(&self) -> Option<&str> {
        core::str::from_utf8(self.bytes()).ok()
    }
}

/// Sorted and each once.
pub fn set_of<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut set = alloc::collections::BinaryHeap::from_iter(items).into_sorted_vec();
    set.dedup();
    set
}

/// The lines that are not empty.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').filter(|line| !line.is_empty())
}

/// The set of the lines of all siblings, if all are UTF-8.
pub fn union_of(siblings: &[Sibling]) -> Option<Vec<&str>> {
    let mut all = Vec::new();
    for sibling in siblings {
        all.extend(lines(sibling.text()?));
    }
    Some(set_of(all))
}

/// The members of a JSON object by name; names and values stay as they were spelled.
#[derive(Clone, Default)]
pub struct Object<'a>(pub Vec<(&'a str, &'a str)>);

impl<'a> Object<'a> {
    pub fn parse(json: &'a str) -> Option<Self> {
        let mut object = Self::default();
        let inner = json.trim_ascii().strip_prefix('{')?.strip_suffix('}')?;
        for member in parts(inner, b',')? {
            let [name, value] = parts(member, b':')?[..] else {
                return None;
            };
            object.set(name.strip_prefix('"')?.strip_suffix('"')?, value);
        }
        Some(object)
    }

    pub fn get(&self, name: &str) -> Option<&'a str> {
        Some(self.0[self.place(name).ok()?].1)
    }

    pub fn number(&self, name: &str) -> Option<i64> {
        self.get(name)?.parse().ok()
    }

    pub fn set(&mut self, name: &'a str, value: &'a str) {
        match self.place(name) {
            Ok(place) => self.0[place].1 = value,
            Err(place) => self.0.insert(place, (name, value)),
        }
    }

    pub fn to_json(&self) -> String {
        let members = self
            .0
            .iter()
            .map(|(name, value)| ["\"", name, "\":", value].concat());
        ["{", &Vec::from_iter(members).join(","), "}"].concat()
    }

    fn place(&self, name: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|member| member.0.cmp(name))
    }
}

pub fn parse_array(json: &str) -> Option<Vec<&str>> {
    parts(
        json.trim_ascii().strip_prefix('[')?.strip_suffix(']')?,
        b',',
    )
}

pub fn array_to_json(items: &[&str]) -> String {
    ["[", &items.join(","), "]"].concat()
}

/// Splits outside of strings and brackets. Every part is balanced, trimmed and not empty.
fn parts(json: &str, separator: u8) -> Option<Vec<&str>> {
    let mut parts = Vec::new();
    if json.trim_ascii().is_empty() {
        return Some(parts);
    }
    let (mut start, mut depth, mut in_string) = (0, 0u32, false);
    let mut bytes = json.bytes().enumerate();
    while let Some((place, byte)) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' if in_string => _ = bytes.next(),
            _ if in_string => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.checked_sub(1)?,
            _ if byte == separator && depth == 0 => {
                parts.push(json.get(start..place)?.trim_ascii());
                start = place + 1;
            }
            _ => {}
        }
    }
    parts.push(json.get(start..)?.trim_ascii());
    (depth == 0 && !in_string && !parts.contains(&"")).then_some(parts)
}

/// The exports of a resolver with this name and these samples, each a key and its values.
#[macro_export]
macro_rules! plugin {
    ($name:literal, $(($key:literal, $values:expr)),+ $(,)?) => {
        #[unsafe(export_name = "cm32p2|rejoin:plugin/about@1|describe")]
        extern "C" fn export_describe() -> &'static Description {
            describe($name, &[$(($key, &$values)),+])
        }

        #[unsafe(export_name = "cm32p2|rejoin:plugin/resolver@1|resolve")]
        unsafe extern "C" fn export_resolve(
            key: *const u8,
            key_length: usize,
            siblings: *const Sibling,
            count: usize,
            _extras: u32,
            _extras_length: u32,
            _params: u32,
            _params_length: u32,
        ) -> &'static Variant {
            // SAFETY: the host has placed both lists.
            answer(unsafe { resolve(slice(key, key_length), slice(siblings, count)) })
        }
    };
}

#[repr(C)]
struct Sample {
    key: List<u8>,
    siblings: List<Sibling>,
    params: [u32; 2],
}

#[repr(C)]
pub struct Description {
    name: List<u8>,
    version: List<u8>,
    laws: u8,
    samples: List<Sample>,
    extras: [u32; 2],
}

/// A tag and its bytes: a `resolution` or a `result<_, string>`.
#[repr(C)]
pub struct Variant(u8, List<u8>);

pub fn describe(
    name: &'static str,
    samples: &[(&'static str, &[&'static str])],
) -> &'static Description {
    let sibling = |(value, second): (&&'static str, u64)| Sibling {
        value: List::of(value.as_bytes()),
        content_type: List::of(b"text/plain"),
        metadata: [0; 2],
        written_at_ms: 1_700_000_000_000 + 1000 * second,
        extras: [0; 2],
    };
    let samples = samples.iter().map(|(key, values)| Sample {
        key: List::of(key.as_bytes()),
        siblings: List::of(Vec::from_iter(values.iter().zip(1..).map(sibling)).leak()),
        params: [0; 2],
    });
    leak(Description {
        name: List::of(name.as_bytes()),
        version: List::of(b"1.0.0"),
        laws: 0b111,
        samples: List::of(Vec::from_iter(samples).leak()),
        extras: [0; 2],
    })
}

pub fn answer(merged: Option<String>) -> &'static Variant {
    const MERGED: u8 = 0;
    const KEEP_SIBLINGS: u8 = 3;
    leak(match merged {
        Some(text) => Variant(MERGED, List::of(text.leak().as_bytes())),
        None => Variant(KEEP_SIBLINGS, List::of(b"there is no rule for these")),
    })
}

/// # Safety
/// Unless there are none, the items must stay where they are.
pub unsafe fn slice<'a, T>(items: *const T, length: usize) -> &'a [T] {
    match length {
        0 => &[],
        _ => unsafe { core::slice::from_raw_parts(items, length) },
    }
}

fn leak<T>(value: T) -> &'static T {
    alloc::boxed::Box::leak(value.into())
}

#[cfg(not(takes_params))]
#[unsafe(export_name = "cm32p2|rejoin:plugin/about@1|check-params")]
extern "C" fn check_params(_params: u32, length: u32) -> &'static Variant {
    leak(Variant(
        (length != 0).into(),
        List::of(b"it takes no params"),
    ))
}

/// The host knows the sizes of the arguments, so it never asks to grow.
#[unsafe(no_mangle)]
extern "C" fn cm32p2_realloc(_old: u32, _old_size: u32, align: usize, size: usize) -> *mut u8 {
    const PAGE_BYTES: usize = 65536;
    static mut END: usize = 0;
    // SAFETY: a guest has one thread.
    unsafe {
        if END == 0 {
            END = wasm32::memory_size(0) * PAGE_BYTES;
        }
        let start = (END + align - 1) & !(align - 1);
        END = start + size;
        let missing = END
            .div_ceil(PAGE_BYTES)
            .saturating_sub(wasm32::memory_size(0));
        if missing > 0 && wasm32::memory_grow(0, missing) == usize::MAX {
            wasm32::unreachable();
        }
        start as *mut u8
    }
}

struct Heap;

#[global_allocator]
static HEAP: Heap = Heap;

// SAFETY: every block is aligned, and none is handed out twice.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        cm32p2_realloc(0, 0, layout.align(), layout.size())
    }

    unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    wasm32::unreachable()
}
