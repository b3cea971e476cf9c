//! Makes a failing sequence shorter.

/// Leaves out ever smaller runs of steps, until no single step can go.
pub fn shrink<T: Clone>(mut steps: Vec<T>, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut size = steps.len().div_ceil(2).max(1);
    loop {
        let (length, mut start) = (steps.len(), 0);
        while start < steps.len() {
            let fewer = [&steps[..start], &steps[steps.len().min(start + size)..]].concat();
            if fails(&fewer) {
                steps = fewer;
            } else {
                start += size;
            }
        }
        if size == 1 && steps.len() == length {
            return steps;
        }
        size = size.div_ceil(2);
    }
}

#[test]
fn only_the_steps_that_matter_are_left() {
    let fails = |steps: &[u32]| steps.contains(&3) && steps.contains(&17);
    assert_eq!(shrink((0..40).collect(), fails), [3, 17]);
}
