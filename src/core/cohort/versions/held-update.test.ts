import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { jobDefaults } from "../../../model/jobs/job.ts";
import { undeclaredVersion, type AwaitedVersion, type ListedVersion } from "../../../model/version-order.ts";
import { applyCommand } from "../apply.ts";
import type { UserChange } from "../commands.ts";
import { endpointsOf } from "../endpoints.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { Bench, running, specOf } from "../testing/bench.ts";
import { goneMs } from "./hold-desk.ts";

const after = { "shop/migrate": "ended" } as const;
const second: AwaitedVersion = { templateHash: "m2", epoch: 1, index: 7 };
const stateOf = ({ machine }: Bench) => defined(machine.state, "a state");
let requests = 0;

const ask = (bench: Bench, change: UserChange): Bench =>
  bench.feed({ kind: "request", requestId: `r${++requests}`, change });
const declare = (bench: Bench, image: string, awaited?: AwaitedVersion): Bench =>
  ask(bench, {
    ...{ kind: "declare", spec: { ...specOf(2, image), after }, templateHash: image, createOnly: false },
    ...(awaited === undefined ? {} : { afterVersions: { "shop/migrate": awaited } }),
  });
const hear = (bench: Bench, index: number, version: Partial<ListedVersion>): Bench =>
  bench.feed({
    ...{ kind: "other", deployment: "shop/migrate", standing: "ended" },
    heard: { epoch: 1, index, version: { templateHash: "m2", standing: "ended", writeIndex: 7, ...version } },
  });
const held = (): Bench => declare(running(), "web:2", second);

test("H30: only the awaited version releases the update, even after a leader change", () => {
  const bench = held();
  hear(bench, 5, { templateHash: "m1" });
  // The same template completed, and failed, before it was applied again.
  hear(bench, 6, {});
  hear(bench, 6, { standing: "failed", failure: { templateHash: "m2", cause: "exited with 1" } });
  hear(bench, 7, { standing: "started" });
  hear(bench, 8, { templateHash: "m1", heldHash: "m2" });
  expect(stateOf(bench).templateHash).toBe("web:1");
  expect(bench.machine.deadline()).toBeUndefined();
  expect(decodeState(encodeState(stateOf(bench)))).toEqual(stateOf(bench));
  hear(bench.lead(), 9, {});
  expect(stateOf(bench)).toMatchObject({ templateHash: "web:2", heldUpdate: undefined, awaitedVersions: {} });
});

test("H30: while an update is held, lost and added replicas get the old version, and the new count persists", () => {
  const bench = held().members({ dead: ["b"] });
  ask(bench.offers({ a: 1, c: 0 }), { kind: "scale", replicas: 3 }).offers({ a: 1, c: 1 });
  const kept = [...stateOf(bench).promises.values()].filter(({ stage }) => stage !== "broken");
  expect(kept.map(({ templateHash }) => templateHash)).toEqual(["web:1", "web:1", "web:1"]);
  expect(stateOf(hear(bench, 9, {}))).toMatchObject({ templateHash: "web:2", spec: { replicas: 3 } });
});

const failure = { templateHash: "m2", cause: "exited with 9" };
test.each<[string, Partial<ListedVersion>]>([
  ["has failed: exited with 9", { standing: "failed", failure }],
  ["was taken back: exited with 9", { templateHash: "m1", failure }],
  ["was declared otherwise meanwhile", { templateHash: "m2+4" }],
])(
  "H30: a held update is cancelled and its dependents are notified when its dependency %s",
  (words, version) => {
    const state = stateOf(hear(held(), 9, version));
    const cause = `shop/migrate ${words}`;
    expect(state.templateHash).toBe("web:1");
    expect(state.rollout?.former).toMatchObject([{ templateHash: "web:2", outcome: "failed", cause }]);
    expect(endpointsOf(state).version?.failure).toEqual({ templateHash: "web:2", cause });
  },
);

test.each([
  [second, "there is no such deployment", "was deleted"],
  [undeclaredVersion, "it is not declared yet", "was not declared"],
])("a missing dependency is reported, and the wait times out", (awaited, hindrance, end) => {
  const bench = declare(running(), "web:2", awaited);
  bench.feed({ kind: "other", deployment: "shop/migrate", standing: "missing" }).pass(1_000);
  expect(stateOf(bench).heldUpdate?.reasons).toEqual([`waits for shop/migrate to end well: ${hindrance}`]);
  expect(stateOf(bench.pass(goneMs)).heldUpdate?.failure?.cause).toBe(`shop/migrate ${end}`);
});

test("a new spec replaces the held update, and results for the old one are ignored", () => {
  const bench = held();
  bench.holdsLog = true;
  declare(bench, "web:3", { templateHash: "m3", epoch: 1, index: 12 });
  hear(bench, 9, {}).commit();
  bench.holdsLog = false;
  expect(stateOf(bench)).toMatchObject({ templateHash: "web:1", heldUpdate: { templateHash: "web:3" } });
  expect(stateOf(declare(bench, "web:3"))).toMatchObject({ templateHash: "web:3", heldUpdate: undefined });
});

test("undo drops the held update, and so does applying the running version again", () => {
  for (const bench of [ask(held(), { kind: "undo" }), declare(held(), "web:1")])
    expect(stateOf(hear(bench, 9, {}))).toMatchObject({ templateHash: "web:1", heldUpdate: undefined });
});

test("a first start waits for the awaited version or a later one, and reports its failure", () => {
  const nodes = ["a", "b", "c"];
  const bench = declare(new Bench(nodes, { ...specOf(2), after }, nodes).lead(), "web:1", second);
  hear(bench, 5, { templateHash: "m1" });
  hear(bench, 9, { templateHash: "m1", failure });
  expect(endpointsOf(stateOf(bench)).version?.failure?.cause).toEndWith("its new version has failed");
  expect(bench.took("call")).toEqual([]);
  expect(hear(bench, 12, { templateHash: "m3" }).took("call")).not.toEqual([]);
});

test("H30: an autoscaling step leaves the update held, and the update keeps the new count", () => {
  const scale = { min: 2, max: 9, cpuPercent: 60 };
  const declared = (image: string) =>
    ({
      kind: "declare",
      spec: { ...specOf(2, image), after, scale },
      templateHash: image,
      createOnly: false,
    }) as const;
  const bench = ask(running(), declared("web:1"));
  ask(bench, { ...declared("web:2"), afterVersions: { "shop/migrate": second } });
  let state = stateOf(bench);
  const { specVersion } = state;
  for (const change of [
    { kind: "sized", specVersion, from: 2, to: 5, loadPercent: 150, isOverloaded: false },
    { kind: "awaited", versions: state.awaitedVersions, reached: ["shop/migrate"], reasons: [] },
  ] as const)
    state = applyCommand(state, { ...change, atMs: 0, actor: "a", proposal: 1 }, state.index + 1).state;
  expect(state).toMatchObject({ templateHash: "web:2", spec: { replicas: 5 } });
});

test("H30: a service that is scaled while it waits to become a job becomes an enabled job", () => {
  const spec = { ...specOf(1, "web:2"), after, job: jobDefaults };
  const afterVersions = { "shop/migrate": second };
  const bench = ask(running(), {
    kind: "declare",
    spec,
    templateHash: "web:2",
    createOnly: false,
    afterVersions,
  });
  ask(bench, { kind: "scale", replicas: 3 });
  expect(stateOf(bench).heldUpdate?.spec.replicas).toBe(1);
});
