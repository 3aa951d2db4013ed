import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import type { Json } from "../../../model/deployment/programs.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { trialMsDefault } from "../../../model/deployment/trial.ts";
import { undeclaredVersion } from "../../../model/deployment/update-order.ts";
import { oldestProtocol } from "../../../model/fleet/protocol.ts";
import { hostItemsOf, withHosts } from "../../../model/ingress/claims.ts";
import { applyCommand } from "../log/apply.ts";
import type { UserChange } from "../log/commands.ts";
import { running, specOf, type Harness } from "../testing/harness.ts";

const open = { host: "a.test", port: 80 };
const guarded = { ...open, auth: { service: "sso", port: 80 } };
const site = (host: Json, image = "web:1", replicas = 2): DeploymentSpec =>
  withHosts(specOf(replicas, image), [host]);
const stateOf = ({ machine }: Harness) => defined(machine.state, "a state");
const hostsOf = (harness: Harness) => hostItemsOf(stateOf(harness).spec);
let requests = 0;

/** Returns the error's message, `accepted`, or undefined while the entry is uncommitted. */
function ask(harness: Harness, change: UserChange): string | undefined {
  const requestId = `r${++requests}`;
  harness.feed({ kind: "request", requestId, change });
  const reply = harness.effects.find((one) => one.kind === "reply" && one.requestId === requestId);
  return reply?.kind !== "reply" ? undefined : reply.outcome.ok ? "accepted" : reply.outcome.error.message;
}

const declaration = (host: Json, image = "web:1", replicas = 2) =>
  ({ kind: "declare", spec: site(host, image, replicas), templateHash: image, createOnly: false }) as const;

function heldDeclaration(host: Json): UserChange {
  const change = declaration(host, "web:2");
  const spec: DeploymentSpec = { ...change.spec, after: { "shop/migrate": "ended" } };
  return { ...change, spec, afterVersions: { "shop/migrate": undeclaredVersion } };
}

const withVersion = "shop/web cannot remove a restriction of a.test together with a new version";
const tooEarly = "until its latest version runs and is fully rolled out";

test.each([
  ["auth", guarded],
  ["users", { ...open, users: [`ann:$2b$05$${"a".repeat(53)}`] }],
  ["addresses", { ...open, addresses: ["192.0.2.0/24"] }],
])("the leader removes %s only in a change without a new version", (_name, host) => {
  const harness = running(site(host));
  expect(ask(harness, declaration(open, "web:2"))).toBe(withVersion);
  expect(ask(harness, { ...declaration(open), runsAgain: true })).toBe(withVersion);
  expect(ask(harness, heldDeclaration(open))).toBe(withVersion);
  expect(hostsOf(harness)).toEqual([host]);
  expect(ask(harness, declaration(open))).toBe("accepted");
  expect(hostsOf(harness)).toEqual([open]);
});

test("another digest under the same tag counts as a new version", () => {
  const harness = running(site(guarded));
  const pins = (digit: string) =>
    [{ image: "web:1", digest: `sha256:${digit.repeat(64)}`, origin: "registry" }] as const;
  expect(ask(harness, { ...declaration(guarded), pins: pins("1") })).toBe("accepted");
  expect(ask(harness, { ...declaration(open), pins: pins("2") })).toBe(withVersion);
  expect(ask(harness, { ...declaration(open), pins: pins("1") })).toBe("accepted");
});

test("a newer config that the deployment has not adopted yet counts as a new version", () => {
  const withConfig = (host: Json, version: number): DeploymentSpec => {
    const spec = site(host);
    const configs = [{ name: "settings", version, setMs: version, content: `v${version}` }];
    return { ...spec, template: { ...spec.template, configs } };
  };
  const harness = running(withConfig(guarded, 1));
  expect(ask(harness, { ...declaration(open), spec: withConfig(open, 2) })).toBe(withVersion);
  expect(ask(harness, { ...declaration(open), spec: withConfig(open, 1) })).toBe("accepted");
});

test("a restriction stays during an update, also while that update is paused or stopped", () => {
  const harness = running(site(guarded));
  ask(harness, declaration(guarded, "web:2"));
  expect(ask(harness, declaration(open, "web:2"))).toEndWith(tooEarly);
  ask(harness, { kind: "pause" });
  expect(ask(harness, declaration(open, "web:2"))).toEndWith(tooEarly);
  ask(harness, { kind: "resume" });
  ask(harness, { kind: "scale", replicas: 0 });
  harness.report("b", "g/1", 2, "stopped").report("c", "g/2", 2, "stopped");
  harness.pass(2 * trialMsDefault);
  for (const replicas of [0, 2])
    expect(ask(harness, declaration(open, "web:2", replicas))).toEndWith(tooEarly);
});

test("a declaration of hosts is retried until the earlier changes of the spec are committed", () => {
  const harness = running(site(open));
  harness.holdsLog = true;
  expect(ask(harness, declaration(guarded))).toBeUndefined();
  expect(ask(harness, declaration(open, "web:2"))).toBe("shop/web has no leader at the moment");
  harness.commit();
  expect(ask(harness, declaration(open, "web:2"))).toBe(withVersion);
  // A new leader may not have applied its predecessor's last entries.
  expect(ask(harness.lead(), declaration(open))).toBe("shop/web has no leader at the moment");
});

test("a held update restricts its hosts at once, and dropping it keeps the restriction", () => {
  const harness = running(site(open));
  const before = stateOf(harness);
  expect(ask(harness, heldDeclaration(guarded))).toBe("accepted");
  expect(stateOf(harness).templateHash).toBe("web:1");
  expect(hostsOf(harness)).toEqual([guarded]);
  const { command } = defined(harness.takeEffects("propose")[0], "the entry");
  expect(ask(harness, declaration(open))).toEndWith(tooEarly);
  ask(harness, { kind: "undo" });
  expect(stateOf(harness).heldUpdate).toBeUndefined();
  expect(hostsOf(harness)).toEqual([guarded]);

  if (command.kind !== "declare") throw new Error("expected the declaration");
  const { restricted: _restricted, ...unflagged } = command;
  expect(applyCommand(before, unflagged, before.index + 1).state.spec).toEqual(before.spec);
});

test("a held update that adds a restriction is refused while a node has an earlier protocol", () => {
  const harness = running(site(open));
  const dead = [{ id: "d", name: "old", protocol: oldestProtocol }];
  harness.feed({ kind: "members", alive: [], suspect: [], dead });
  expect(ask(harness, heldDeclaration(guarded))).toStartWith("old runs an earlier release");
  expect(ask(harness, heldDeclaration(open))).toBe("accepted");
});

/** Merges a lineage that has changed the spec after it branched off at the first spec version. */
function merge(harness: Harness, host: Json, image: string, replicas = 2): void {
  const from = { group: "other", specVersion: 2, line: [{ group: "g", specVersion: 1 }] };
  const declared = { spec: site(host, image, replicas), templateHash: image, isDeleted: false };
  expect(ask(harness, { kind: "met", node: "c", from, declared, held: [] })).toBe("accepted");
}

test("a merge with a conflict keeps the restrictions of both lineages", () => {
  const harness = running(site(open));
  ask(harness, heldDeclaration(open));
  ask(harness, { kind: "scale", replicas: 3 });
  merge(harness, guarded, "web:1");
  expect(stateOf(harness).spec).toEqual(site(guarded, "web:1", 3));
  expect(stateOf(harness).heldUpdate).toBeUndefined();
  expect(stateOf(harness).unconfirmedIndex).toBeDefined();
});

test("a merge adopts open hosts only without a new version", () => {
  const [updated, opened] = [running(site(guarded)), running(site(guarded))];
  merge(updated, open, "web:2");
  expect(stateOf(updated).spec).toEqual(site(guarded, "web:2"));
  merge(opened, open, "web:1");
  expect(hostsOf(opened)).toEqual([open]);
});
