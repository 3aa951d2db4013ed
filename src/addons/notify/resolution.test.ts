/** Tests that a message's headline agrees with its lines, and that each alert is resolved. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { crashing, nodeView, ready, watched } from "../../../test/watched-views.ts";
import type { NodeId } from "../../model/ids.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchedDeployment, WatchLine } from "../../model/watch/stream.ts";
import { FleetState } from "./fleet-state.ts";
import { textOf, type Message } from "./message.ts";
import { Notifier } from "./notifier.ts";
import { dequeue, enqueue, type Outbox } from "./outbox.ts";
import { postOf } from "./services.ts";

const timing = { gatherMs: 10_000, patienceMs: 30_000 };

function start() {
  let state = new FleetState();
  let notifier = new Notifier({ sinceMs: 0, told: {} }, timing);
  let nowMs = 0;
  return {
    /** Applies the lines, and returns the messages of the next `seconds`. */
    after(this: void, seconds: number, ...lines: readonly WatchLine[]): readonly Message[] {
      for (const line of lines) state.apply(line);
      return Array.from({ length: seconds }).flatMap(() => notifier.step(state, (nowMs += 1_000)) ?? []);
    },
    /** Starts a replacement, which has only the saved ledger. */
    failOver(this: void, namespaces?: readonly string[]): void {
      notifier = new Notifier(JSON.parse(JSON.stringify(notifier.ledger)), timing);
      state = new FleetState(namespaces);
    },
  };
}

const line = (is: WatchedDeployment): WatchLine => ({
  deployment: `shop/${is.name}`,
  version: "",
  is,
});
const healthy = (name: string) => line(watched(name, [ready]));
const atRisk = (name: string) => line(watched(name, [ready, crashing]));
const down = (name: string) => line(watched(name, [crashing]));
const starting = (name: string) => line(watched(name, [], { desired: 1 }));
const stopped = (name: string) => line(watched(name, []));
const deleting = (name: string) => line(watched(name, [crashing], { status: "deleting" }));
const gone = (name: string): WatchLine => ({ deployment: `shop/${name}`, gone: true });
const node = (name: string, change: Partial<NodeView> = {}): WatchLine => ({
  node: name,
  version: "",
  is: nodeView(name, change),
});
const texts = (messages: readonly Message[]) => messages.map((one) => textOf(one, 0));

test("the headline does not report an outage that no line has", () => {
  const { after } = start();
  after(20, atRisk("worker"));
  expect(texts(after(25, down("importer")))).toEqual([
    expect.stringMatching(/^\[serving, at risk\] shop\/worker/),
  ]);
  expect(texts(after(30))).toEqual([expect.stringMatching(/^shop is partly down\n\[down\] shop\/importer/)]);
});

test("the headline does not name one application above the failure of another deployment", () => {
  const other = {
    deployment: "kube/web",
    version: "",
    is: watched("web", [crashing], { namespace: "kube" }),
  };
  const { application: _none, ...is } = other.is;
  expect(texts(start().after(60, atRisk("worker"), { ...other, is }))).toEqual([
    expect.stringMatching(/^\[down\] kube\/web.*\[serving, at risk\] shop\/worker/s),
  ]);
});

test("a deployment that is deleted before its alert is due gets no alert", () => {
  const { after } = start();
  after(38, healthy("worker"), down("importer"));
  expect([...after(5, deleting("importer")), ...after(90, gone("importer"))]).toEqual([]);
});

test("the title does not put a deployment's severity on a machine's line", () => {
  const messages = start().after(60, down("db"), node("n1", { warnings: [{ kind: "space" }] }));
  expect(messages).toMatchObject([{ title: expect.stringMatching(/^\[down\] shop\/db: .*, and 1 more$/) }]);
});

test("a deletion resolves an alert and is no recovery, even if the name is reused at once", () => {
  const { after } = start();
  after(60, healthy("web"), down("db"));
  const messages = [...after(1, gone("db")), ...after(200, healthy("db"))];
  expect(texts(messages)).toEqual(["shop/db was deleted"]);
  expect(messages).toMatchObject([{ items: [{ key: "shop/db", state: "well", isGone: true }] }]);
});

test("a recovery is reported although the replacement's first state lacks the deployment", () => {
  const { after, failOver } = start();
  after(60, down("db"));
  failOver();
  const messages = [...after(12), ...after(60, healthy("db"))];
  expect(texts(messages)).toEqual(["shop is serving\nshop/db is healthy again"]);
});

test("a node that sees only a minority reports no deletion", () => {
  const { after, failOver } = start();
  after(60, down("db"));
  failOver();
  const messages = after(200, node("n1"), node("n2", { status: "dead" }), node("n3", { status: "dead" }));
  expect(texts(messages)).toEqual(["n2 died\nn3 died"]);
});

test("a namespace that is no longer reported is not called deleted", () => {
  const { after, failOver } = start();
  after(60, down("db"));
  failOver(["blog"]);
  expect(texts(after(60, down("db")))).toEqual(["shop/db is no longer monitored"]);
});

test("a dead machine's alerts are resolved when another machine takes its name", () => {
  const { after } = start();
  after(60, node("n1"), node("n2", { warnings: [{ kind: "space" }] }));
  after(60, node("n2", { status: "dead" }));
  const headline = "n2 was removed from the fleet";
  expect(after(60, node("n2", { id: "other" as NodeId })).flatMap(({ items }) => items)).toMatchObject([
    { key: expect.stringContaining("n2"), headline },
    { key: expect.stringContaining("n2"), headline },
  ]);
});

test("each resolution is sent, even if they do not fit into one message", () => {
  const { after } = start();
  const names = Array.from({ length: 100 }, (_, at) => `a-rather-long-name-${at}`);
  after(60, ...names.map(down));
  const url = "https://discord.com/api/webhooks/1/a";
  const bodies = after(90, ...names.map(gone)).map((one) => postOf({ service: "discord", url }, one, 0).body);
  expect(bodies.join().match(/was deleted/g)).toHaveLength(names.length);
  expect(bodies.join()).not.toContain("more");
});

const failing = (name: string, failingPercent = 100) => line(watched(name, [ready], { failingPercent }));

test("failing requests are reported within 6 s, once, and a change of the leader is no recovery", () => {
  const { after } = start();
  expect(texts(after(6, failing("web")))).toEqual([expect.stringContaining("100% of requests fail")]);
  expect([...after(60, failing("web", 80)), ...after(44, healthy("web"))]).toEqual([]);
  expect(after(60, failing("web"))).toEqual([]);
  expect(texts(after(60, healthy("web")))).toEqual([
    "shop is serving\nshop/web has no failing requests any more",
  ]);
});

test("a stopped and then deleted dependency is reported once each, also during a reported outage", () => {
  const { after } = start();
  const web = (failingPercent: number) =>
    line(watched("web", [ready], { after: { "shop/db": "ready" }, failingPercent }));
  for (const percent of [20, 100]) after(6, healthy("db"), web(percent));
  expect(texts(after(41, stopped("db")))).toEqual([expect.stringContaining("db, which is stopped")]);
  expect(texts(after(41, gone("db")))).toEqual([expect.stringContaining("db, which does not exist")]);
  expect(after(300)).toEqual([]);
});

test("requests that failed during a reported outage are no new alert", () => {
  const { after } = start();
  after(90, down("web"));
  expect([...after(20, failing("web")), ...after(60, healthy("web"))]).toMatchObject([{ severity: "ok" }]);
});

test("each failed release is reported within 6 s despite flap damping, and a stop resolves the alert", () => {
  const { after } = start();
  function failed(version: number, replicas = [ready]): WatchLine {
    const failure = { version, templateHash: "other", cause: "exited with 1" };
    const rollout = { status: "done", former: [], failure };
    return line(watched("web", replicas, { rollout } as unknown as WatchedDeployment));
  }
  for (const version of [2, 3, 4, 5])
    expect(texts(after(6, failed(version)))).toEqual([expect.stringContaining(`version ${version} failed`)]);
  expect(texts(after(300, failed(5, [])))).toEqual(["shop/web was stopped"]);
});

const changes = fc.oneof(
  fc
    .tuple(
      fc.constantFrom(healthy, atRisk, down, failing, starting, stopped, deleting, gone),
      fc.constantFrom("web", "db", "worker"),
    )
    .map(([change, name]) => change(name)),
  fc.constantFrom<WatchLine>(
    line(watched("web", [ready], { after: { "shop/db": "ready" } })),
    node("n2"),
    node("n2", { warnings: [{ kind: "space" }] }),
    node("n2", { status: "dead" }),
    node("n2", { status: "left" }),
    { node: "n2", gone: true },
  ),
);
const rarely = fc.nat(5).map((one) => one === 1);
const steps = fc.record({ change: changes, seconds: fc.nat(70), failsOver: rarely, isUnreachable: rarely });

/** The summaries that may stand above lines with this worst severity. */
const summaries: Readonly<Record<string, readonly string[]>> = {
  down: ["shop is down", "shop is partly down"],
  "at-risk": ["shop is serving, at risk"],
  ok: ["shop is serving"],
};

function expectAgreement(message: Message): void {
  const { title, summary, items } = message;
  const lines = textOf(message, 0).split("\n");
  const worstLine = lines.find((one) => one.startsWith("[down]"));
  const titled = title.replace(/…?(, and \d+ more)?$/, "");
  expect((worstLine === undefined ? lines : [worstLine]).some((one) => one.startsWith(titled))).toBe(true);
  const own = items.filter(({ about }) => about === "deployment");
  const worst = ["down", "at-risk"].find((one) => own.some(({ severity }) => severity === one)) ?? "ok";
  if (summary !== undefined) expect(summaries[worst]).toContain(summary);
}

test("in random histories, headlines agree with their lines, and each alert is resolved once", async () => {
  const property = fc.asyncProperty(fc.array(steps, { maxLength: 16, size: "max" }), async (history) => {
    const { after, failOver } = start();
    const fleet = new Map<string, WatchLine>([["n1", node("n1")]]);
    const messages: Message[] = [];
    let outbox: Outbox = { letters: [], dropped: {} };
    function run(seconds: number, lines: readonly WatchLine[], isUnreachable: boolean): void {
      for (const message of after(seconds, ...lines)) outbox = enqueue(outbox, message, ["json"]);
      for (const { message } of isUnreachable ? [] : outbox.letters) {
        messages.push(message);
        outbox = dequeue(outbox, "json", message, 0);
      }
    }
    after(0, ...fleet.values());
    for (const { change, seconds, failsOver, isUnreachable } of history) {
      fleet.set("deployment" in change ? change.deployment : "n2", change);
      if (failsOver) {
        failOver();
        outbox = JSON.parse(JSON.stringify(outbox));
        // A replacement's first state can be incomplete.
        run(5, [node("n1")], isUnreachable);
      }
      run(seconds, [...fleet.values()], isUnreachable);
    }
    run(60, [...["web", "db", "worker"].map(gone), { node: "n2", gone: true }], false);
    const open = new Set<string>();
    for (const message of messages) {
      expectAgreement(message);
      for (const { key, state } of message.items)
        if (state === "unwell") open.add(key);
        else expect(open.delete(key)).toBe(true);
    }
    expect([...open]).toEqual([]);
  });
  await fc.assert(property, { seed: 8, numRuns: 100 });
});
