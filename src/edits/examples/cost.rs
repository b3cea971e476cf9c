use rejoin_edits::*;
use rejoin_json::Json;
use std::time::Instant;
fn ld(s: &Stored) -> Document<'_> {
    Document::load(s.value.as_deref().map(str::as_bytes), &s.stamps).unwrap()
}
fn sv(
    s: &Stored,
    l: &Layout,
    a: u64,
    seen: Option<&Seen>,
    f: Option<&str>,
    t: &str,
) -> (Stored, Seen, f64) {
    let f = Vec::from_iter(f.map(|f| Json::parse(f.as_bytes()).unwrap()));
    let t = Json::parse(t.as_bytes()).unwrap();
    let i = Instant::now();
    let mut d = ld(s);
    let seen = seen.unwrap_or(d.clock()).clone();
    let actor = Actor(a, 1);
    let dot = Dot {
        actor,
        counter: d.clock().clock.get(&actor).unwrap_or(&0) + 1,
    };
    d.save(
        Save {
            dot,
            at_ms: dot.counter * 1000,
            seen: &seen,
        },
        Edit {
            from: &f,
            to: Some(&t),
        },
        l,
    )
    .unwrap();
    let o = d.store(l, usize::MAX);
    let n = d.seen_after(seen, dot);
    drop(d);
    (o, n, i.elapsed().as_secs_f64() * 1e6)
}
fn rep(n: String, s: &Stored, l: &Layout, seen: Option<&Seen>, f: Option<&str>, t: &str) {
    let i = Instant::now();
    let (mut b, mut j, mut k) = (1e18f64, 1e18f64, 0);
    while k < 2 || i.elapsed().as_millis() < 250 {
        k += 1;
        b = b.min(sv(s, l, 1, seen, f, t).2);
        let i = Instant::now();
        ld(s).join(ld(s));
        j = j.min(i.elapsed().as_secs_f64() * 1e6)
    }
    let i = Instant::now();
    let mut d = ld(s);
    let v = d.view(l).unwrap();
    for k in 0..v.variants() {
        v.variant(k).0.compact();
    }
    println!(
        "{n}: save {b:.0}us 2load+join {j:.0}us variants {}us doc {} stamps {}",
        i.elapsed().as_micros(),
        s.document_bytes,
        s.stamps.len()
    )
}
fn doc(n: usize, f: impl Fn(usize) -> usize) -> String {
    format!(
        "{{{}}}",
        Vec::from_iter((0..n).map(|i| format!("\"field{i:03}\":\"{:07}\"", f(i)))).join(",")
    )
}
fn main() {
    let l = &Layout::parse(br#"{"fields":{"s":"set","l":{"by":"id"}}}"#).unwrap();
    let e = Document::default().store(l, 9);
    let no = Seen::default();
    let up = |s: &Stored, a, t: &str| sv(s, l, a, None, s.value.as_deref(), t).0;
    for n in [50, 500] {
        let mut s = e.clone();
        for k in 0..=n {
            s = up(&s, k as u64 % 3 + 1, &doc(n, |i| (i < k) as usize))
        }
        rep(
            format!("fields {n}"),
            &s,
            l,
            None,
            s.value.as_deref(),
            &doc(n, |i| 1 + (i == 7) as usize),
        );
    }
    let set = |n| {
        format!(
            "{{\"s\":[{}]}}",
            Vec::from_iter((0..n).map(|i| format!("\"m{i}\""))).join(",")
        )
    };
    for n in [5000, 50000] {
        let s = up(&up(&e, 1, &set(n - 1)), 1, &set(n));
        rep(
            format!("set {n}"),
            &s,
            l,
            None,
            s.value.as_deref(),
            &set(n + 1),
        );
    }
    let li = |r: std::ops::Range<usize>| {
        format!(
            "{{\"l\":[{}]}}",
            Vec::from_iter(r.map(|i| format!("{{\"id\":\"m{i}\",\"q\":1}}"))).join(",")
        )
    };
    for n in [500, 5000] {
        let s = up(&e, 1, &li(0..0));
        let tx = Vec::from_iter((0..n).map(|k| li(k..k + 1)));
        let z = li(0..0);
        let mut d = ld(&s);
        let seen = d.clock().clone();
        for c in 0..n / 100 {
            let mut p = ld(&s);
            for k in 0..100 {
                p.save(
                    Save {
                        dot: Dot {
                            actor: Actor(2 + c as u64, 1),
                            counter: k as u64 + 1,
                        },
                        at_ms: 5,
                        seen: &seen,
                    },
                    Edit {
                        from: &[Json::parse(z.as_bytes()).unwrap()],
                        to: Some(&Json::parse(tx[c * 100 + k].as_bytes()).unwrap()),
                    },
                    l,
                )
                .unwrap();
            }
            d.join(p)
        }
        let mut s = d.store(l, usize::MAX);
        rep(
            format!("list {n}"),
            &s,
            l,
            None,
            s.value.as_deref(),
            &li(0..n + 1),
        );
        let mut seen = ld(&s).clock().clone();
        seen.clock.insert(Actor(999, 9), 1);
        for k in 0..32 {
            (s, seen, _) = sv(
                &s,
                l,
                1,
                Some(&seen),
                Some(&li(0..n + k)),
                &li(0..n + k + 1),
            );
        }
        rep(
            format!(" +32 deferred"),
            &s,
            l,
            Some(&seen),
            s.value.as_deref(),
            &li(0..n + 33),
        );
    }
    for n in [32, 64, 128, 256, 1000] {
        let tx = Vec::from_iter((0..n).map(|k| up(&e, k as u64 + 1, &doc(50, |_| k))));
        let mut d = Document::default();
        for t in &tx {
            d.join(ld(t))
        }
        let mut s = d.store(l, usize::MAX);
        rep(
            format!("creations {n}"),
            &s,
            l,
            Some(&no),
            None,
            &doc(50, |_| 7),
        );
        if n <= 128 {
            let seen = ld(&s).clock().clone();
            s = sv(&s, l, 1, Some(&no), None, &doc(50, |_| 7)).0;
            for k in 0..n {
                s = sv(
                    &s,
                    l,
                    1,
                    Some(&seen),
                    Some(&doc(50, |_| 0)),
                    &doc(50, |_| k + 1),
                )
                .0
            }
            rep(
                format!(" + as many changes"),
                &s,
                l,
                Some(&seen),
                Some(&doc(50, |_| 0)),
                &doc(50, |_| 7),
            );
        }
    }
    for (gaps, w) in [(false, 1), (true, 1), (true, 50)] {
        let mut s = up(&e, 1, &doc(50, |_| 0));
        let mut seen = ld(&s).clock().clone();
        seen.clock.insert(Actor(9, 9), 1);
        if gaps {
            s = up(&s, 1, &doc(50, |_| 0))
        }
        let d = |k| doc(50, |i| if i < w { k } else { 0 });
        for k in 1..=(if w > 1 { 256 } else { 1000 }) {
            (s, seen, _) = sv(&s, l, 1, Some(&seen), Some(&d(k - 1)), &d(k));
            if [64, 128, 256, 1000].contains(&k) {
                rep(
                    format!("deferred {k} gaps {gaps} fields {w}"),
                    &s,
                    l,
                    Some(&seen),
                    Some(&d(k)),
                    &d(k + 1),
                )
            }
        }
    }
}
