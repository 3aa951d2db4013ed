import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import { jobDefaults } from "../../../model/jobs/job.ts";
import {
  undeclaredVersion,
  type AwaitedVersion,
  type ListedVersion,
} from "../../../model/deployment/update-order.ts";
import { applyCommand } from "../log/apply.ts";
import type { UserChange } from "../log/commands.ts";
import { endpointsOf } from "../endpoints.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { Harness, running, specOf } from "../testing/harness.ts";
import { goneMs } from "./held-update-controller.ts";
import { sleepDefaults } from "../../../model/deployment/sleep.ts";
import { trialMsDefault } from "../../../model/deployment/trial.ts";

const after = { "shop/migrate": "ended" } as const;
const second: AwaitedVersion = { templateHash: "m2", epoch: 1, index: 7 };
const stateOf = ({ machine }: Harness) => defined(machine.state, "a state");
let requests = 0;

const ask = (harness: Harness, change: UserChange): Harness =>
  harness.feed({ kind: "request", requestId: `r${++requests}`, change });
const declare = (harness: Harness, image: string, awaited?: AwaitedVersion): Harness =>
  ask(harness, {
    ...{ kind: "declare", spec: { ...specOf(2, image), after }, templateHash: image, createOnly: false },
    ...(awaited === undefined ? {} : { afterVersions: { "shop/migrate": awaited } }),
  });
const hear = (harness: Harness, index: number, version: Partial<ListedVersion>): Harness =>
  harness.feed({
    ...{ kind: "other", deployment: "shop/migrate", status: "ended" },
    reported: {
      epoch: 1,
      index,
      version: { templateHash: "m2", standing: "ended", writeIndex: 7, ...version },
    },
  });
const held = (): Harness => declare(running(), "web:2", second);

test("H30: only the awaited version releases the update, even after a leader change", () => {
  const harness = held();
  hear(harness, 5, { templateHash: "m1" });
  // The same template completed, and failed, before it was applied again.
  hear(harness, 6, {});
  hear(harness, 6, { standing: "failed", failure: { templateHash: "m2", cause: asCause("exited with 1") } });
  hear(harness, 7, { standing: "started" });
  hear(harness, 8, { templateHash: "m1", heldHash: "m2" });
  expect(stateOf(harness).templateHash).toBe("web:1");
  expect(harness.pass(trialMsDefault).machine.deadline()).toBeUndefined();
  expect(decodeState(encodeState(stateOf(harness)))).toEqual(stateOf(harness));
  hear(harness.lead(), 9, {});
  expect(stateOf(harness)).toMatchObject({
    templateHash: "web:2",
    heldUpdate: undefined,
    awaitedVersions: {},
  });
});

test("H30: while an update is held, lost and added replicas get the old version, and the new count persists", () => {
  const harness = held().members({ dead: ["b"] });
  ask(harness.offers({ a: 1, c: 0 }), { kind: "scale", replicas: 3 }).offers({ a: 1, c: 1 });
  const kept = [...stateOf(harness).promises.values()].filter(({ stage }) => stage !== "broken");
  expect(kept.map(({ templateHash }) => templateHash)).toEqual(["web:1", "web:1", "web:1"]);
  expect(stateOf(hear(harness, 9, {}))).toMatchObject({ templateHash: "web:2", spec: { replicas: 3 } });
});

const failure = { templateHash: "m2", cause: asCause("exited with 9") };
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
    expect<unknown>(endpointsOf(state).version?.failure).toEqual({ templateHash: "web:2", cause });
  },
);

test.each([
  [second, "there is no such deployment", "was deleted"],
  [undeclaredVersion, "it is not declared yet", "was not declared"],
])("a missing dependency is reported, and the wait times out", (awaited, blockedReason, end) => {
  const harness = declare(running(), "web:2", awaited);
  harness.feed({ kind: "other", deployment: "shop/migrate", status: "missing" }).pass(1_000);
  expect<unknown>(stateOf(harness).heldUpdate?.reasons).toEqual([
    `waits for shop/migrate to end well: ${blockedReason}`,
  ]);
  expect<unknown>(stateOf(harness.pass(goneMs)).heldUpdate?.failure?.cause).toBe(`shop/migrate ${end}`);
});

test("a new spec replaces the held update, and results for the old one are ignored", () => {
  const harness = held();
  harness.holdsLog = true;
  declare(harness, "web:3", { templateHash: "m3", epoch: 1, index: 12 });
  hear(harness, 9, {}).commit();
  harness.holdsLog = false;
  expect(stateOf(harness)).toMatchObject({ templateHash: "web:1", heldUpdate: { templateHash: "web:3" } });
  expect(stateOf(declare(harness, "web:3"))).toMatchObject({ templateHash: "web:3", heldUpdate: undefined });
});

test("undo drops the held update, and so does applying the running version again", () => {
  for (const harness of [ask(held(), { kind: "undo" }), declare(held(), "web:1")])
    expect(stateOf(hear(harness, 9, {}))).toMatchObject({ templateHash: "web:1", heldUpdate: undefined });
});

test("a first start waits for the awaited version or a later one, and reports its failure", () => {
  const nodes = ["a", "b", "c"];
  const harness = declare(new Harness(nodes, { ...specOf(2), after }, nodes).lead(), "web:1", second);
  hear(harness, 5, { templateHash: "m1" });
  hear(harness, 9, { templateHash: "m1", failure });
  expect(endpointsOf(stateOf(harness)).version?.failure?.cause).toEndWith("its new version has failed");
  expect(harness.takeEffects("call")).toEqual([]);
  expect(hear(harness, 12, { templateHash: "m3" }).takeEffects("call")).not.toEqual([]);
});

test("H30: scaling up leaves one replica in a held update that scales from zero to one", () => {
  const spec = { ...specOf(1, "web:2"), after, sleep: sleepDefaults };
  const afterVersions = { "shop/migrate": second };
  const harness = ask(running(), {
    kind: "declare",
    spec,
    templateHash: "web:2",
    createOnly: false,
    afterVersions,
  });
  ask(harness, { kind: "scale", replicas: 3 });
  expect(stateOf(harness)).toMatchObject({ spec: { replicas: 3 }, heldUpdate: { spec } });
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
  const harness = ask(running(), declared("web:1"));
  ask(harness, { ...declared("web:2"), afterVersions: { "shop/migrate": second } });
  let state = stateOf(harness);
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
  const harness = ask(running(), {
    kind: "declare",
    spec,
    templateHash: "web:2",
    createOnly: false,
    afterVersions,
  });
  ask(harness, { kind: "scale", replicas: 3 });
  expect(stateOf(harness).heldUpdate?.spec.replicas).toBe(1);
});
