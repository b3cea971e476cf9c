//! Searches for a case that breaks a law, as a coverage-guided fuzzer does.
//!
//! Starts from the author's samples. A case that takes a new branch in the instrumented copy joins the corpus, and later cases are
//! edits of it. The laws themselves are tried on the plain plugin. Each generator has its own share of the budget, so that large cases
//! do not crowd out small ones. The prepared cases of `structure` come first.
//!
//! Invariant: the cases depend only on the plugin, its params and the budget.

mod dictionary;
mod envelope;
mod generators;
mod spelling;
mod structure;
mod suspect;
mod syntax;

pub use generators::Generator;
pub(super) use suspect::SuspectCase;

use super::bounds::{CALL_OVERHEAD_FUEL, SEARCH_CALL_FUEL};
use super::case::{Case, CaseOrigin};
use super::examiner::{Candidate, CheckAbort, Examiner};
use super::law::Law;
use super::outcome::{Finding, TrialOutcome};
use super::report::SearchCoverage;
use super::rng::SplitMix64;
use super::shrinking::Broken;
use super::trial::try_law;
use crate::instrument::ConstantUse;
use crate::library::{Admitted, InstrumentedPlugin, Library};
use bytes::Bytes;
use dictionary::Dictionary;
use envelope::Envelope;
use generators::{CaseEditor, Material, Operands};
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{FUEL_DEFAULT, FUEL_TIMES_MOST, VALUE_BYTES_MAX};
use std::collections::BTreeSet;
use structure::StructureSearch;

/// Cases that are kept for further edits, and the bytes of their values and results.
const CORPUS_CASES_MAX: usize = 1_024;
const CORPUS_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Comparisons that are kept for each of them.
const OPERANDS_MAX: usize = 256;

/// The parts of the search that run. A node uses all; the rest is for measuring what each part finds.
#[derive(Debug, Clone)]
pub struct SearchOptions {
    pub generators: Vec<Generator>,
    pub is_guided: bool,
    /// Tries the prepared cases, and edits inside checksums and encodings.
    pub uses_structure: bool,
}

impl Default for SearchOptions {
    fn default() -> Self {
        Self {
            generators: Generator::ALL.to_vec(),
            is_guided: true,
            uses_structure: true,
        }
    }
}

/// What a search found.
pub(super) struct SearchResult {
    pub coverage: SearchCoverage,
    pub suspects: Vec<SuspectCase>,
    /// A law was broken only with bytes that a typed bucket does not store.
    pub has_excused: bool,
}

struct CorpusEntry {
    case: Case,
    result: Option<Version>,
    operands: Vec<Operands>,
    /// `None` for a seed.
    generator: Option<Generator>,
    /// It ran a block that no merge had run before.
    is_first_in_a_block: bool,
    fuel: u64,
}

/// One search, under one set of params.
pub(super) struct Search<'a> {
    library: &'a Library,
    plugin: &'a InstrumentedPlugin,
    options: &'a SearchOptions,
    examiner: Examiner<'a>,
    is_three_way: bool,
    rng: SplitMix64,
    dictionary: Dictionary,
    envelope: Option<Envelope>,
    /// The first `seed_count` entries are the seeds that merged.
    corpus: Vec<CorpusEntry>,
    seed_count: usize,
    /// The entries that were the first with their key, and merged a small case.
    other_keys: Vec<usize>,
    /// The last small case that merged. Editing it again reaches combinations that no branch points to.
    latest: Option<CorpusEntry>,
    corpus_bytes: usize,
    /// For each block, one bit for each order of magnitude of its count that a case has had.
    counts_seen: Vec<u8>,
    constants_reached: Vec<bool>,
    /// Without an instrumented copy, a new order of magnitude of fuel stands for a new branch.
    fuels_seen: BTreeSet<u32>,
    cases: u64,
    suspects: Vec<SuspectCase>,
}

impl<'a> Search<'a> {
    pub fn new(
        library: &'a Library,
        plugin: &'a InstrumentedPlugin,
        admitted: &Admitted,
        options: &'a SearchOptions,
        is_typed: bool,
    ) -> Self {
        let digest = admitted.digest;
        let candidate = Candidate {
            digest,
            fuel: FUEL_DEFAULT,
            value_bytes_max: VALUE_BYTES_MAX,
            is_resolver: true,
            is_validator: false,
            is_upcaster: admitted.is_upcaster,
            is_typed,
        };
        Self {
            library,
            plugin,
            options,
            examiner: Examiner::new(library, candidate),
            rng: SplitMix64::of(digest),
            is_three_way: admitted.description.is_three_way,
            dictionary: Dictionary::default(),
            envelope: None,
            corpus: Vec::new(),
            seed_count: 0,
            other_keys: Vec::new(),
            latest: None,
            corpus_bytes: 0,
            counts_seen: vec![0; plugin.code.blocks.len()],
            constants_reached: vec![false; plugin.code.constants.len()],
            fuels_seen: BTreeSet::new(),
            cases: 0,
            suspects: Vec::new(),
        }
    }

    /// Searches until a law breaks or the fuel is spent. `spares` are the seeds if no sample merges.
    pub fn run(
        mut self,
        samples: Vec<Case>,
        spares: Vec<Case>,
        fuel: u64,
    ) -> Result<SearchResult, CheckAbort> {
        self.examiner.grant(u64::MAX, fuel);
        if self.options.uses_structure {
            self.envelope = Envelope::detect(&samples);
        }
        let mut readable = samples.clone();
        if let Some(envelope) = &self.envelope {
            readable.extend(samples.iter().map(|case| envelope.open_case(case)));
        }
        self.dictionary = Dictionary::new(&self.plugin.code, &readable);
        match self
            .seed(samples)
            .and_then(|()| self.seed(spares))
            .and_then(|()| self.try_structure())
            .and_then(|()| self.explore())
        {
            Ok(()) | Err(CheckAbort::Spent) => Ok(SearchResult {
                coverage: self.coverage(),
                suspects: self.suspects,
                has_excused: self.examiner.has_excused,
            }),
            Err(abort) => Err(abort),
        }
    }

    fn seed(&mut self, cases: Vec<Case>) -> Result<(), CheckAbort> {
        if self.seed_count == 0 {
            for case in cases {
                let (entry, _) = self.observe(case)?;
                if entry.result.is_some() {
                    self.keep(entry);
                }
            }
            self.seed_count = self.corpus.len();
        }
        Ok(())
    }

    fn try_structure(&mut self) -> Result<(), CheckAbort> {
        if !self.options.uses_structure {
            return Ok(());
        }
        let samples: Vec<&Case> = self
            .corpus
            .iter()
            .map(|entry| &entry.case)
            .filter(|case| case.origin != CaseOrigin::Generic)
            .collect();
        let search =
            StructureSearch::new(&mut self.examiner, &mut self.cases, self.plugin.has_copy());
        self.suspects
            .extend(search.run(&samples, self.envelope.as_ref())?);
        Ok(())
    }

    fn explore(&mut self) -> Result<(), CheckAbort> {
        if !self.suspects.is_empty() {
            return Ok(());
        }
        let Some(seed_fuel) = self.corpus.iter().map(|entry| entry.fuel).max() else {
            return Ok(());
        };
        let seed_bytes = self
            .corpus
            .iter()
            .map(|entry| bytes_of(&entry.case))
            .max()
            .unwrap_or(0);
        let mut spent: Vec<(u64, Generator)> = self
            .options
            .generators
            .iter()
            .map(|generator| (0, *generator))
            .collect();
        while let Some((spent, generator)) = spent.iter_mut().min_by_key(|(spent, _)| *spent) {
            let (_, before) = self.examiner.left();
            let case = self.generate(*generator);
            self.examiner.spend(
                case.as_ref()
                    .map_or(SEARCH_CALL_FUEL, |case| 16 * bytes_of(case) as u64),
            )?;
            if let Some(case) = case {
                // Every resolver runs out of fuel or memory at some size. That is a fault only on a case like its cheap samples.
                let is_ordinary = bytes_of(&case) <= (2 * seed_bytes + 64).min(1_024)
                    && seed_fuel < FUEL_DEFAULT / 100;
                self.examiner.candidate.fuel = match is_ordinary {
                    true => FUEL_DEFAULT,
                    false => SEARCH_CALL_FUEL.max(FUEL_TIMES_MOST * seed_fuel),
                };
                match self.examine(case, *generator)? {
                    Some(suspect) if !suspect.is_failure || !self.examiner.has_met_a_limit() => {
                        self.suspects.push(suspect);
                        break;
                    }
                    // A bucket may grant more, so the search goes on.
                    Some(suspect) if is_ordinary && self.suspects.is_empty() => {
                        self.suspects.push(suspect)
                    }
                    _ => {}
                }
            }
            let shares = match generator {
                Generator::Size => 6,
                Generator::Count | Generator::Magnitude | Generator::Text => 3,
                Generator::Key | Generator::Tie | Generator::Spelling | Generator::Crossing => 2,
                _ => 1,
            };
            // A generator that opens code which the samples do not reach earns more.
            let finds = self.corpus.iter().filter(|entry| {
                entry.generator == Some(*generator)
                    && entry.is_first_in_a_block
                    && entry.result.is_some()
            });
            let shares = shares + finds.take(3).count() as u64;
            *spent += (before - self.examiner.left().1).div_ceil(shares);
        }
        Ok(())
    }

    /// Edits a case with a generator, and with up to three others: many mistakes need several conditions at once.
    fn generate(&mut self, generator: Generator) -> Option<Case> {
        let parent = self
            .own_entry(generator)
            .unwrap_or_else(|| self.choose_entry());
        let donor = self.choose_entry();
        let mut edits = vec![generator];
        for _ in 0..self.rng.pick(&[0, 0, 0, 0, 1, 1, 1, 2, 3]) {
            let other = self.rng.pick(&self.options.generators);
            // These two make a case expensive, so they run on their own share only.
            if !matches!(other, Generator::Size | Generator::Count) {
                edits.push(other);
            }
        }
        self.rng.shuffle(&mut edits);
        let latest = self.latest.as_ref().filter(|_| self.rng.one_in(4));
        let parent = latest.unwrap_or(&self.corpus[parent]);
        let donor = &self.corpus[donor].case;
        // The other half of the cases edit the envelope itself.
        let envelope = self.envelope.as_ref().filter(|_| self.rng.one_in(2));
        let mut edit = |case: &Case, donor: &Case, result: Option<&Version>| {
            let material = Material {
                dictionary: &self.dictionary,
                donor,
                result,
                operands: &parent.operands,
            };
            let mut editor = CaseEditor::new(case, material, &mut self.rng);
            edits.iter().for_each(|edit| editor.apply(*edit));
            editor.finish()
        };
        let mut case = match envelope {
            Some(envelope) => {
                let result = parent.result.as_ref().map(|result| envelope.open(result));
                let opened = envelope.open_case(&parent.case);
                let edited = edit(&opened, &envelope.open_case(donor), result.as_ref())?;
                envelope.seal_case(edited, &parent.case)?
            }
            None => edit(&parent.case, donor, parent.result.as_ref())?,
        };
        if self.is_three_way {
            // An ancestor resembles the siblings, or is one of them.
            let relatives = [&parent.case.siblings[..], &case.siblings, &[]];
            let relatives = self.rng.pick(&relatives);
            case.ancestor = self.rng.choose(relatives).and_then(Version::bytes).cloned();
        }
        Some(case)
    }

    /// Now and then, a small case with which this generator has reached new code: the next condition is often of the same kind.
    fn own_entry(&mut self, generator: Generator) -> Option<usize> {
        if !self.rng.one_in(4) {
            return None;
        }
        let is_own = |entry: &CorpusEntry| {
            entry.generator == Some(generator)
                && entry.result.is_some()
                && bytes_of(&entry.case) <= 512
        };
        let own: Vec<usize> = (0..self.corpus.len())
            .rev()
            .filter(|index| is_own(&self.corpus[*index]))
            .collect();
        own.get(self.rng.small(own.len())).copied()
    }

    /// A seed, or a case of the corpus. Expensive cases and those that did not merge are drawn less often.
    fn choose_entry(&mut self) -> usize {
        let seed = self.rng.below(self.seed_count);
        // A key that took a new branch may select another rule, which deserves as many cases as the first.
        if self.rng.one_in(4)
            && let Some(index) = self.rng.choose(&self.other_keys)
        {
            return *index;
        }
        for _ in 0..self.rng.below(4) {
            let index = self.corpus.len() - 1 - self.rng.small(self.corpus.len());
            let entry = &self.corpus[index];
            let cost = entry.fuel / (2 * self.corpus[seed].fuel + CALL_OVERHEAD_FUEL);
            if self
                .rng
                .one_in(cost as usize + if entry.result.is_some() { 1 } else { 4 })
            {
                return index;
            }
        }
        seed
    }

    fn examine(
        &mut self,
        case: Case,
        generator: Generator,
    ) -> Result<Option<SuspectCase>, CheckAbort> {
        let (mut entry, novelty) = self.observe(case)?;
        entry.generator = Some(generator);
        if novelty == 0 && entry.result.is_none() && entry.fuel > 0 && !self.rng.one_in(8) {
            return Ok(None); // The resolver kept the siblings, for a reason that it has had before.
        }
        let mut case = entry.case.clone();
        let frame = case.frame();
        let laws: &[Law] = match entry.result {
            Some(_) => &[
                Law::Stable,
                Law::Commutative,
                Law::Absorbing,
                Law::Associative,
            ],
            None => &[Law::Total, Law::Commutative, Law::Associative],
        };
        // Three rotations give each grouping of three siblings.
        let rotations = if novelty > 0
            || (entry.result.is_some() && case.siblings.len() == 3 && self.rng.one_in(2))
        {
            3
        } else {
            1
        };
        if novelty > 0 {
            self.keep(entry);
        } else if entry.result.is_some() && case.siblings.len() == 3 && bytes_of(&case) <= 1_024 {
            for value in case.siblings.iter().filter_map(Version::bytes) {
                self.dictionary.on_merged(value);
            }
            self.latest = Some(entry);
        }
        self.rng.shuffle(&mut case.siblings);
        for _ in 0..rotations {
            case.siblings.rotate_left(1);
            let whole = laws.iter().map(|law| (*law, &case.siblings[..]));
            let pair = self
                .rng
                .pick(&[Law::Commutative, Law::Absorbing, Law::Idempotent]);
            for (law, siblings) in whole.chain([(pair, &case.siblings[..2])]) {
                let Finding::Broken { expected, got } =
                    try_law(&mut self.examiner, law, &frame, siblings)?
                else {
                    continue;
                };
                let broken = Broken {
                    siblings: siblings.to_vec(),
                    expected,
                    got,
                };
                return SuspectCase::new(&mut self.examiner, law, &case, broken).map(Some);
            }
        }
        Ok(None)
    }

    /// Merges a case, and traces the merge. Returns it as an entry, with the number of new things that it covered.
    fn observe(&mut self, case: Case) -> Result<(CorpusEntry, usize), CheckAbort> {
        self.cases += 1;
        self.examiner.forget();
        self.examiner.fuels.clear();
        let result = match self.examiner.merge(&case.frame(), case.siblings.clone())? {
            TrialOutcome::One(version) => Some(version),
            _ => None,
        };
        let fuel = self.examiner.fuels.pop();
        let mut entry = CorpusEntry {
            case,
            result,
            operands: Vec::new(),
            generator: None,
            is_first_in_a_block: false,
            fuel: fuel.unwrap_or(0),
        };
        if fuel.is_none() {
            return Ok((entry, 0));
        }
        let novelty = match self.trace(&entry)? {
            Some(trace) => self.learn(&trace, &mut entry),
            None => usize::from(
                entry.result.is_some()
                    && self
                        .fuels_seen
                        .insert((u128::from(entry.fuel) + 1).pow(4).ilog2()),
            ),
        };
        Ok((entry, novelty))
    }

    fn trace(&mut self, entry: &CorpusEntry) -> Result<Option<Vec<u8>>, CheckAbort> {
        if !self.options.is_guided || !self.plugin.has_copy() {
            return Ok(None);
        }
        self.examiner
            .spend(2 * entry.fuel + 16 * self.counts_seen.len() as u64)?;
        let siblings = entry.case.siblings.clone();
        let Some(mut question) = self.examiner.question(&entry.case.frame(), siblings) else {
            return Ok(None);
        };
        question.binding.fuel = 8 * entry.fuel + CALL_OVERHEAD_FUEL; // The probes burn fuel too.
        match self.library.trace(self.plugin, &question) {
            Err(failure) if !failure.is_deterministic() => Err(CheckAbort::Host(failure)),
            trace => Ok(trace.ok()),
        }
    }

    /// Takes in a trace. Returns how many blocks ran for the first time, or a new number of times.
    fn learn(&mut self, trace: &[u8], entry: &mut CorpusEntry) -> usize {
        let code = &self.plugin.code;
        let count_at = |offset: usize| trace.get(offset).copied().unwrap_or(0);
        let mut novelty = 0;
        for (offset, seen) in code.blocks.iter().zip(&mut self.counts_seen) {
            // Cases that do not merge have bits of their own, so that they hide no branch from those that do.
            let bit = match (count_at(*offset), &entry.result) {
                (0, _) => continue,
                (_, None) => 1 << 7,
                (count @ 1..=3, _) => 1 << count,
                _ => 1,
            };
            entry.is_first_in_a_block |= *seen & 0x7f == 0;
            novelty += usize::from(*seen & bit == 0);
            *seen |= bit;
        }
        if novelty == 0 && self.seed_count > 0 {
            return 0;
        }
        let mut operands = BTreeSet::new();
        for (index, constant) in code
            .constants
            .iter()
            .enumerate()
            .filter(|(_, constant)| count_at(constant.block) > 0)
        {
            if !std::mem::replace(&mut self.constants_reached[index], true) {
                self.dictionary.on_reached(code, index);
            }
            if let ConstantUse::Compared(slot) = constant.usage
                && let Some(seen) = trace.get(slot..).and_then(<[u8]>::first_chunk)
            {
                operands.insert(Operands {
                    seen: i64::from_le_bytes(*seen),
                    constant: constant.value,
                });
            }
        }
        let unmatched = operands
            .into_iter()
            .rev()
            .filter(|pair| pair.seen != pair.constant);
        entry.operands = unmatched.take(OPERANDS_MAX).collect();
        novelty
    }

    fn keep(&mut self, entry: CorpusEntry) {
        let bytes = entry.case.key.len()
            + entry
                .case
                .siblings
                .iter()
                .chain(&entry.result)
                .map(Version::size_bytes)
                .sum::<usize>();
        if self.corpus.len() < CORPUS_CASES_MAX && self.corpus_bytes + bytes <= CORPUS_BYTES_MAX {
            if entry.result.is_some()
                && bytes <= 1_024
                && (entry.is_first_in_a_block || !self.plugin.has_copy())
                && self
                    .corpus
                    .iter()
                    .all(|known| known.case.key != entry.case.key)
            {
                self.other_keys.push(self.corpus.len());
            }
            self.corpus_bytes += bytes;
            self.corpus.push(entry);
        }
    }

    fn coverage(&self) -> SearchCoverage {
        let constants = self
            .plugin
            .code
            .constants
            .iter()
            .zip(&self.constants_reached);
        let compared =
            constants.filter(|(constant, _)| matches!(constant.usage, ConstantUse::Compared(_)));
        SearchCoverage {
            cases: self.cases,
            blocks_reached: self.counts_seen.iter().filter(|seen| **seen != 0).count(),
            blocks: self.counts_seen.len(),
            comparisons_reached: compared.clone().filter(|(_, reached)| **reached).count(),
            comparisons: compared.count(),
        }
    }
}

fn bytes_of(case: &Case) -> usize {
    case.key.len()
        + case
            .siblings
            .iter()
            .filter_map(Version::bytes)
            .map(Bytes::len)
            .sum::<usize>()
}
