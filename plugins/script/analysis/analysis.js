// Examines a script before it is packed, and makes the plan that runtime/plugin.js follows.
//
// A node calls `analyze`, which runs the script on its author's values, then `complete` and `explore`, and then `search` until its fuel
// for that is spent. Each answers with JSON that has either `problem`, which refuses the script, or the parts of a Finding that have changed.

import { quietly } from "../runtime/absent.js";
import { prepare } from "../runtime/environment.js";
import { native } from "../runtime/native.js";
import { exactNumber } from "../runtime/numbers.js";
import { asyncHelper, Script } from "../runtime/script.js";
import { usesAncestor } from "./ancestor.js";
import { casesOf, fixturesOf, mergingValues } from "./cases.js";
import { Exploration } from "./exploration.js";
import { checkedFunctions, checkNames, EXAMPLES_MAX, isHelper, texts } from "./exports.js";
import { Place } from "./generator.js";
import { examineGlobals } from "./globals.js";
import { declaredShape, inferredShape } from "./inference.js";
import { pitfalls } from "./pitfalls.js";
import { Probes } from "./probes.js";
import { Site } from "./rule-shape.js";
import { RulePlace } from "./rule-values.js";
import { Search } from "./search.js";
import { chooseSight } from "./sight.js";
import { forbiddenImport, lineOf, vocabularyOf } from "./source.js";
import { suggestedRule } from "./suggestion.js";
import { tokenize } from "./tokens.js";
import { CALL, checkFinished, explainLimits, mergedExamples, reachedStates, upgraded } from "./trials.js";
import { appliesUpgrade } from "./upgrade.js";

/** @typedef {import("../runtime/plugin.js").Plan} Plan */
/** @typedef {{ plan?: string, functions?: string[], isDone?: boolean }} Finding */

/** Raised when a wrong result is corrected, together with `SOUND_ENGINE_MIN` of the nodes, which then upgrade stored scripts. */
const ENGINE_GENERATION = "1";
/** No history of the law check passes a larger limit. */
const SIZE_MAX = 2048;
/** No bucket takes a larger layout. It is replaced with a malformed one, so that the description stays small enough for other buckets. */
const LAYOUT_LENGTH_MAX = 64 * 1024;

/** @type {Analysis} */
let analysis;
let file = "";

/**
 * @param {string} request
 * @returns {string}
 */
export function analyze(request) {
  const given = JSON.parse(request);
  file = given.file;
  return answer(() => {
    analysis = new Analysis(given.source);
    return { functions: analysis.functions };
  });
}

/** @returns {string} */
export function complete() {
  return answer(() => analysis.complete());
}

/** @returns {string} */
export function explore() {
  return answer(() => analysis.explore());
}

/** @returns {string} */
export function search() {
  return answer(() => analysis.search());
}

/**
 * @param {() => Finding} work
 * @returns {string}
 */
function answer(work) {
  try {
    return JSON.stringify(work());
  } catch (error) {
    return JSON.stringify({ problem: explainLimits(error, file) });
  }
}

class Analysis {
  /** @param {string} source */
  constructor(source) {
    const tokens = tokenize(source);
    const globals = examineGlobals(tokens);
    const placed = (/** @type {{ line: number, problem: string }} */ { line, problem }) => `${problem} (${file}:${line})`;
    const refusal = forbiddenImport(tokens) ?? globals.refusal;
    if (refusal) throw placed(refusal);
    this.tokens = tokens;
    this.vocabulary = vocabularyOf(tokens);
    prepare(globals.inherited);
    /** @type {import("../runtime/script.js").Domain} */
    const domain = {
      values: { any: true },
      operations: { any: true },
      isDeclared: false,
      upgrades: false,
      inherited: globals.inherited,
      sight: { level: "views", isDeclared: false, optional: [] },
      examples: [],
    };
    const script = native.bounded(() => new Script(file, source, domain));
    const { module } = script;
    this.script = script;
    this.functions = checkedFunctions(script, tokens);
    checkNames(script, tokens);
    this.warnings = globals.warnings.map(placed);
    this.examples = [...new Set([...texts(script, "examples"), ...texts(script, "cases", mergingValues(module).slice(0, EXAMPLES_MAX))])];
    if (module.merge && !module.apply && !script.rule && !this.examples.length) throw noExamples();
    /** @type {Plan} */
    this.plan = { domain, samples: [], operations: texts(script, "operations"), extras: [] };
    domain.isDeclared = module.shape !== undefined;
    if (domain.isDeclared) domain.values = declaredShape(module.shape);
    this.values = this.typicalValues().map(parse);
    this.site = script.rule && new Site(script.rule, this.values);
    this.isThreeWay = usesAncestor(script, this.site, tokens);
    this.searcher = new Search(script, this.inferShapes(), this.vocabulary, this.isThreeWay);
  }

  /** @returns {string[]} The examples, and what the script makes of them, in the current format. */
  typicalValues() {
    const { script, examples, plan, tokens } = this;
    const { merge, apply, upgrade } = script.module;
    plan.domain.upgrades = appliesUpgrade(script.module, tokens);
    if (upgrade !== undefined && !plan.domain.upgrades) {
      const problem = '`upgrade` is not applied to stored values: it must be a function beside `validates = "stored"`, or beside a `merge` that does not call it';
      if (!isHelper(tokens, "upgrade")) throw problem;
      this.warnings.push(problem);
    }
    const current = upgraded(script, examples);
    const nexts = plan.domain.upgrades ? casesOf(script.module, "validate").flatMap(({ next, ok }) => (ok && next ? native.write(next) : [])) : [];
    const isInCases = script.module.validates === "stored" && !apply && upgraded(script, nexts).some((value) => !nexts.includes(value));
    if (plan.domain.upgrades && !isInCases && current.every((value) => examples.includes(value))) {
      this.warnings.push("`upgrade` changes none of the examples, so it is untested; add a value of the old format to `examples`");
    }
    const states = apply ? reachedStates(script, plan.operations) : [];
    const stale = states.find((state) => upgraded(script, [state])[0] !== state);
    if (stale) throw `\`upgrade\` takes the new state ${stale} for an old one, and changes it; let \`apply\` return the current format`;
    examples.push(...states);
    return upgraded(script, [...examples, ...(merge ? mergedExamples(script, examples) : [])]);
  }

  /** @returns {(Place | RulePlace)[]} Where the search draws its values from. */
  inferShapes() {
    const { site, values, vocabulary } = this;
    const { module, domain } = this.script;
    const ruled = module.apply ? site?.stateShape(vocabulary) : site?.resolverShape(vocabulary);
    if (!domain.isDeclared) domain.values = ruled ?? inferredShape(values, vocabulary);
    domain.operations = module.operationShape ? declaredShape(module.operationShape) : inferredShape(this.plan.operations.map(parse), vocabulary);
    const byShape = new Place(domain.values, values, vocabulary);
    if (!site || module.apply) return [byShape];
    return [new RulePlace(site, vocabulary), ...(domain.isDeclared ? [byShape] : [])];
  }

  /** @returns {Finding} */
  complete() {
    const { script, plan, examples, searcher, site } = this;
    const { module, domain } = script;
    for (let index = 0; index < Math.min(examples.length, EXAMPLES_MAX); index += 3) {
      plan.samples.push([CALL.key, ...[0, 1, 2].map((offset) => examples[(index + offset) % examples.length] ?? "")]);
    }
    if (site && !module.apply) plan.samples.push(...searcher.mergingSamples());
    if (site && !plan.samples.length) throw noExamples();
    if (module.merge && !domain.isDeclared) searcher.excludeNegatives();
    // The views and operations of a data type would need such a trial too.
    if (module.merge && !module.apply && !domain.isDeclared) searcher.admitLargeIntegers();
    if (module.validate) this.warnings.push(...chooseSight(script, this.tokens, module.apply ? [] : examples));
    if (site && !module.apply && domain.sight.level === "stored") {
      domain.examples = upgraded(script, examples);
      const paths = domain.isDeclared ? "" : site.untypedPaths().slice(0, 3).join(", ");
      if (paths) this.warnings.push(`the first writer chooses the kind of ${paths}, such as number or string, and other kinds are then refused; add \`examples\` that show it`);
    }
    if (module.finish) checkFinished(script, upgraded(script, examples));
    if (module.finish && !examples.length) this.warnings.push("`finish` is untested; add a typical document to `examples`, or a case with `saves`");
    if (module.merge) this.warnings.push(...pitfalls(script, site, this.tokens, this.isThreeWay));
    this.describe();
    if (this.tokens.some(({ text }) => text === "params")) plan.paramTrials = this.paramTrials();
    // The search is for the user's own code. The node's law check covers the module's rules.
    const hasOwnCode = !site || site.has("own") || domain.upgrades;
    return { plan: JSON.stringify(plan), isDone: !module.merge || !hasOwnCode };
  }

  /** @returns {Record<string, any>[]} The author's values, as cases of `validate`. */
  writes() {
    const { module } = this.script;
    if (!module.validate) return [];
    const plain = module.apply ? this.plan.operations.map((text) => ({ next: {}, operation: parse(text) })) : this.examples.map((text) => ({ next: parse(text) }));
    return [...casesOf(module, "validate"), ...plain];
  }

  /** @returns {import("../runtime/params.js").ParamTrials} */
  paramTrials() {
    const { module } = this.script;
    const samples = module.merge ? this.plan.samples.slice(0, 3).map((sample) => sample.slice(1)) : [];
    return {
      paths: [],
      copied: [],
      operands: [],
      words: this.vocabulary.words,
      writes: this.writes().map(native.write),
      merges: [...casesOf(module, "merge").map(({ siblings = [] }) => siblings.map(native.write)), ...samples],
      operations: [...this.plan.operations, ...casesOf(module, "apply").flatMap(({ operations = [] }) => operations.map(native.write))],
    };
  }

  /** @returns {Finding} */
  explore() {
    const { script, plan } = this;
    const { module, domain } = script;
    const warnings = [];
    let problem;
    if (module.validate) {
      const exploration = new Exploration(script, this.vocabulary);
      const writes = this.writes().map((write) => ({ ...write }));
      const upgradeAll = () => {
        for (const write of writes) {
          for (const part of ["next", "previous"]) quietly(() => Object.assign(write, { [part]: parse(script.upgraded(native.write(write[part]), CALL)) }));
        }
      };
      if (domain.upgrades && domain.sight.level === "stored" && !module.apply) quietly(() => native.bounded(upgradeAll));
      const probes = new Probes(exploration, this.tokens);
      probes.run(writes.map(native.write));
      if (plan.paramTrials) {
        plan.paramTrials.paths = [...exploration.params.values()];
        plan.paramTrials.copied = [...probes.copied.values()];
        plan.paramTrials.operands = [...probes.operands.values()];
      }
      problem = exploration.problem;
      warnings.push(...exploration.warnings.values());
    }
    if (script.asynchronous) throw `${asyncHelper(script.asynchronous)} (${file})`;
    if (problem) throw problem;
    for (const warning of warnings) plan.extras.push(["warning", /** @type {any} */ (warning).toWellFormed()]);
    return { plan: JSON.stringify(plan) };
  }

  describe() {
    const { module, domain } = this.script;
    const { extras } = this.plan;
    const fixtures = fixturesOf(module, domain.sight.level);
    extras.push(["script", `${file}:${lineOf(this.tokens, module.merge ? "merge" : "validate")}`]);
    if (module.validate) extras.push(["validates", domain.sight.level]);
    extras.push(["script-engine", ENGINE_GENERATION]);
    extras.push(["script-upgrade", domain.upgrades ? "yes" : "no"]);
    if (module.finish) extras.push(["script-finish", "yes"]);
    if (module.serial === false) extras.push(["not-serial", ""]);
    if (this.isThreeWay) extras.push(["three-way", ""]);
    extras.push(["script-sizes", JSON.stringify(this.vocabulary.numbers.filter((size) => Number.isInteger(size) && size < SIZE_MAX))]);
    if (module.merge) {
      const rule = this.suggestion();
      const needsEdits = /\blatest\b(?![:"])/.test(rule);
      extras.push(["script-rule", !needsEdits ? rule : module.apply ? "" : `${rule}, in a bucket with \`--edits\``]);
    }
    if (module.merge && !module.apply) {
      const layout = JSON.stringify(this.site?.layout() ?? "auto");
      extras.push(["fields", layout.length <= LAYOUT_LENGTH_MAX ? layout : '"a rule with too many fields"']);
    }
    for (const fixture of fixtures) extras.push(["fixture", fixture]);
    for (const warning of new Set(this.warnings)) extras.push(["warning", warning]);
  }

  /** @returns {string} */
  suggestion() {
    const [root] = this.searcher.roots;
    if (!(root instanceof RulePlace)) return root instanceof Place ? suggestedRule(root) : "";
    const rules = root.owners().map(([path, place]) => `${suggestedRule(place, path.split(".").at(-1))} for ${path}`);
    return rules.join(", ");
  }

  /** @returns {Finding} */
  search() {
    const { plan } = this;
    const found = this.searcher.next();
    if (!found) return {};
    if (found.isBroken) plan.samples.unshift(found.sample);
    else plan.samples.push(found.sample);
    if (found.ancestor) plan.extras.push(["script-ancestor", found.ancestor]);
    return { plan: JSON.stringify(plan), isDone: found.isBroken };
  }
}

/** @returns {string} */
function noExamples() {
  return `${file} has no examples; write \`export const examples = […]\` with two typical values`;
}

/**
 * @param {string} text
 * @returns {unknown}
 */
function parse(text) {
  return native.parse(text, exactNumber);
}
