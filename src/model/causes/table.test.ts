import { expect, expectTypeOf, test } from "bun:test";
import * as fc from "fast-check";
import { rounds, runSeed } from "../../../test/rounds.ts";
import { cpuMsOf } from "../../../test/cpu-time.ts";
import { otherDeployment, withheld } from "../permissions/redaction.ts";
import { causeText, type Cause } from "./cause.ts";
import { eventReason, parseExit, storedForms, findCause } from "./parse.ts";
import { createRedaction, privateKinds, redactCauses, type CauseReader } from "./redact.ts";
import { cohortRows } from "./rows/cohorts.ts";
import { replicaRows } from "./rows/replicas.ts";
import { requestRows } from "./rows/requests.ts";
import { schedulingRows } from "./rows/scheduling.ts";
import { volumeRows } from "./rows/volumes.ts";
import { showCause } from "./show.ts";
import { causeCodes } from "./table.ts";
import { fill, formsOf, mayQuote } from "./template.ts";
import { samples, samplesOf } from "./testing/samples.ts";

const viewer: CauseReader = { seesOutput: false, seesNamespace: (namespace) => namespace === "shop" };
const editor: CauseReader = { ...viewer, seesOutput: true };
const shown = (text: string): string => showCause(parseExit(text));

test("no two rows have the same code", () => {
  const codes = [cohortRows, replicaRows, requestRows, schedulingRows, volumeRows].flatMap(Object.keys);
  expect(codes.filter((code, at) => codes.indexOf(code) !== at)).toEqual([]);
});

test("every row is written, parsed, redacted and shown", () => {
  for (const { code, fields, text } of samples) {
    expect<unknown>(parseExit(text)).toEqual({ code, fields, text });
    const forEditor = text.replace("bank/vault", otherDeployment);
    expect(redactCauses(text, editor)).toBe(forEditor);
    const forViewer = redactCauses(text, viewer);
    // The fixed patterns hide the sample in place of a probe's result.
    if (code !== "probed" && code !== "probe-failed")
      expect(forViewer).toBe(forEditor.replace(/(password|bad argument) hunter2/, withheld));
    expect(parseExit(forViewer).code, forViewer).toBe(code);
    expect(shown(forViewer)).not.toMatch(/hunter2|vault|undefined|[{}[\]]/);
  }
});

test("the compiler refuses a free string, a missing field and a field of the wrong kind", () => {
  type Fields = Parameters<typeof causeText<"probe-failed">>[1];
  expectTypeOf<string>().not.toExtend<Cause>();
  expectTypeOf<{ purpose: string; result: Cause }>().toExtend<Fields>();
  expectTypeOf<{ purpose: string }>().not.toExtend<Fields>();
  expectTypeOf<{ purpose: string; result: string }>().not.toExtend<Fields>();
});

test("a new row with a program's output is redacted for a viewer, without a new pattern", () => {
  const row = "the backup hook {hook} of the volume printed: {output:output}";
  const redact = createRedaction([...causeCodes.flatMap(storedForms), ...formsOf(row)]);
  const text = fill(row, { hook: "dump", output: "password hunter2" });
  expect(redactCauses(text, viewer)).toBe(text);
  expect(redact(text, editor)).toBe(text);
  for (const prefix of ["", "run 2 failed: app: ", "a newer release quotes "])
    expect(redact(prefix + text, viewer)).toBe(prefix + fill(row, { hook: "dump", output: withheld }));
});

test("a new row with a deployment's name hides only the names of other namespaces", () => {
  const redact = createRedaction(formsOf("the GPU is held by {other:deployment}"));
  expect(redact("the GPU is held by bank/vault", editor)).toBe(`the GPU is held by ${otherDeployment}`);
  expect(redact("the GPU is held by shop/db", editor)).toBe("the GPU is held by shop/db");
});

test("every name in a list of preempting deployments is redacted", () => {
  const text = causeText("was-preempted", { others: "bank/a; shop/b; tax/c; and 2 more" });
  expect(redactCauses(text, editor)).toBe(
    `made room for ${otherDeployment}; shop/b; ${otherDeployment}; and 2 more`,
  );
});

test("findCause finds a quoted cause, but not one that a program has printed", () => {
  const error = causeText("copy-older");
  const quoted = causeText("last-copy-unusable", { node: "n1", error, next: "abandon it; or repair it" });
  expect(findCause(quoted, "copy-older")?.text).toBe(error);
  expect(
    findCause(causeText("exited-with-output", { code: 1, output: error }), "copy-older"),
  ).toBeUndefined();
});

/** A redaction by fixed patterns, for a viewer of the namespace `shop`. */
function redactedByRelease(text: string): string {
  const hide = (name: string, namespace: string): string => (namespace === "shop" ? name : otherDeployment);
  return text
    .replace(/((?:probe|probe failed): exited with \d+: )[^]*/, `$1${withheld}`)
    .replace(/((?:probe|probe failed): )(?!exited with \d|HTTP \d|no answer in \d)[^]*/, `$1${withheld}`)
    .replace(
      /(cannot (?:create|start) the container: |cannot run the hook before the stop: |exec: )[^]*/,
      `$1${withheld}`,
    )
    .replaceAll(/(?<=taken by |made room for )([a-z0-9-]+)\/[a-z0-9-]+(?:, replica \d+)?/g, hide)
    .replaceAll(
      /(?<![a-z0-9-])([a-z0-9-]+)\/[a-z0-9-]+(?=, which is to be apart| has ports of the machine)/g,
      hide,
    );
}

const literalsOf = (some: typeof samples): string[] =>
  some.flatMap(({ form, text }) => [text, form.start, ...form.fields.map(({ after }) => after)]);
const imitation = fc
  .array(
    fc.oneof(
      fc.constantFrom(...literalsOf(samples)),
      fc.constantFrom(...literalsOf(samples.filter(({ text }) => redactCauses(text, viewer) !== text))),
      fc.constantFrom("\n", ": ", "; ", " ", "7", "$&", "{cause}", "[{x}]", "bank/vault", "hunter2"),
    ),
    { maxLength: 6 },
  )
  .map((pieces) => pieces.join(""));
const runs = { seed: runSeed, numRuns: rounds(300, 5_000) };

test("a program's output stays hidden and keeps the reason, whatever it imitates and wherever it is truncated", async () => {
  const endingIn = (isKind: (kind: string) => boolean) =>
    fc.constantFrom(
      ...samples.filter(({ form }) => form.fields.some(({ kind, after }) => after === "" && isKind(kind))),
    );
  const inner = endingIn((kind) => privateKinds.includes(kind));
  const outer = fc.array(endingIn(mayQuote), { maxLength: 3 });
  await fc.assert(
    fc.property(inner, outer, imitation, fc.nat(400), (first, rest, imitated, length) => {
      const write = (output: string): string =>
        [first, ...rest].reduce((quoted, { text, form, fields }) => {
          const sample = fields[form.fields.at(-1)?.name ?? ""] ?? "";
          return text.slice(0, -sample.length) + quoted;
        }, output);
      const text = write(`§${imitated}§`);
      expect(redactCauses(text, viewer)).toBe(redactCauses(write("other output"), viewer));
      expect(shown(redactCauses(text.slice(0, length), viewer))).not.toContain("§");
      const reasonOf = (cause: string): string => eventReason({ kind: "failed", cause });
      expect(reasonOf(write(imitated))).toBe(reasonOf(write("other output")));
    }),
    runs,
  );
});

test("a viewer sees nothing that the fixed patterns hide, whatever text the fields have", async () => {
  await fc.assert(
    fc.property(fc.constantFrom(...causeCodes), imitation, fc.nat(600), (code, text, length) => {
      let count = 0;
      const cause = `${samplesOf(code, { word: text, text, error: text, cause: text })[0]?.text}${text}`
        .replaceAll(/vault|hunter2/g, () => `secret${count++}x`)
        .slice(0, length);
      for (const secret of shown(redactCauses(cause, viewer)).match(/secret\d+x/g) ?? [])
        expect(redactedByRelease(cause)).toContain(secret);
    }),
    runs,
  );
});

test.each(["a", "1", "a/", "a: ", "; ", "it ", "1 node: ", "exited with 1", "made room for a/b; ", "\n"])(
  "200 kB of %p are redacted, parsed and shown in linear time",
  (piece) => {
    const cause = piece.repeat(200_000 / piece.length);
    const cpuMs = cpuMsOf(() => {
      shown(redactCauses(cause, viewer));
      eventReason({ kind: "failed", cause });
    });
    expect(cpuMs).toBeLessThan(2_000);
  },
);
