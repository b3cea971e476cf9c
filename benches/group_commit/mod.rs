//! Writers that put and wait while one committer syncs for all of them, as on a node; and the raw log that bounds their rate.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Condvar, Mutex};
use std::time::Instant;

pub const MANY: u64 = 64;
/// Of each writer.
pub const PUTS: u64 = 200;
pub const VALUE: [u8; 1024] = [7; 1024];

/// Puts a second into a file that is only appended to.
pub fn raw_log(path: &Path, writers: u64) -> io::Result<f64> {
    let log = File::create(path)?;
    let append = |_| {
        let record = [&[0; 44][..], &VALUE].concat();
        (&log).write_all(&record).expect("appends");
    };
    let sync = || log.sync_data().expect("syncs");
    Ok(measure("raw log", writers, append, sync))
}

/// Puts that asked for a sync, and puts that have it. Held only to count.
#[derive(Default)]
struct Committer {
    counts: Mutex<(u64, u64)>,
    changed: Condvar,
}

impl Committer {
    fn wait_for_sync(&self) {
        let mut counts = self.counts.lock().expect("no writer panics");
        counts.0 += 1;
        let mine = counts.0;
        self.changed.notify_all();
        let done = self.changed.wait_while(counts, |counts| counts.1 < mine);
        drop(done.expect("no writer panics"));
    }

    fn sync_until(&self, last: u64, mut sync: impl FnMut()) {
        for done in 0.. {
            let counts = self.counts.lock().expect("no writer panics");
            let asked = self
                .changed
                .wait_while(counts, |(asked, done)| asked == done);
            let asked = asked.expect("no writer panics").0;
            sync();
            self.counts.lock().expect("no writer panics").1 = asked;
            self.changed.notify_all();
            if asked == last {
                println!("  {:.1} puts a sync", last as f64 / f64::from(done + 1));
                return;
            }
        }
    }
}

/// Puts a second.
pub fn measure(
    name: &str,
    writers: u64,
    put: impl Fn(u64) + Sync,
    sync: impl FnMut() + Send,
) -> f64 {
    let committer = Committer::default();
    let (start, cpu) = (Instant::now(), cpu_us());
    std::thread::scope(|scope| {
        let (put, committer) = (&put, &committer);
        for writer in 0..writers {
            scope.spawn(move || {
                for n in 0..PUTS {
                    put(writer * PUTS + n);
                    committer.wait_for_sync();
                }
            });
        }
        scope.spawn(move || committer.sync_until(writers * PUTS, sync));
    });
    let puts = (writers * PUTS) as f64;
    let rate = puts / start.elapsed().as_secs_f64();
    println!(
        "{name}: {rate:.0} puts/s, {:.1} us CPU each",
        (cpu_us() - cpu) / puts
    );
    rate
}

/// CPU time of this process; zero where there is no /proc.
pub fn cpu_us() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ticks = fields
        .skip(11)
        .take(2)
        .filter_map(|field| field.parse::<f64>().ok());
    ticks.sum::<f64>() * 10_000.0
}
