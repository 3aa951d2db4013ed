/**
 * Tests the notifier against whole fleets: watch events go in, and messages come out. Two tests simulate their
 * fleets. The others replay recordings in `testdata/`, which `REWRITE=1` regenerates.
 */
import { afterEach, expect, test } from "bun:test";
import { join } from "node:path";
import { WatchedFleet } from "../../../test/watched-fleet.ts";
import { defined } from "../../model/assert.ts";
import { textOf } from "./message.ts";
import { eventsKept, FleetState } from "./fleet-state.ts";
import { Notifier, type Ledger } from "./notifier.ts";

const pace = { gatherMs: 5_000, patienceMs: 10_000 };
let fleet: WatchedFleet;
afterEach(() => fleet.close());

function recorded(name: string, nodes: number): Promise<WatchedFleet> {
  return WatchedFleet.open({ nodes, recording: join(import.meta.dir, "testdata", `${name}.watch.gz`) });
}

interface Listener {
  /** Returns the messages of the next `seconds` of fleet time. */
  within(this: void, seconds: number): Promise<readonly string[]>;
  ledger(): Ledger;
}

/** `clock.skewMs` is the error of the notifier's clock. */
async function listen(
  ledger?: Ledger,
  namespaces?: readonly string[],
  clock = { skewMs: 0 },
): Promise<Listener> {
  const read = fleet.watch({ kinds: ["deployment", "node", "event"], tail: eventsKept });
  const state = new FleetState(namespaces);
  const texts: string[] = [];
  let teller: Notifier | undefined;
  async function follow(seconds: number): Promise<void> {
    for (const line of await read(seconds)) {
      state.apply(line);
      if (!("beat" in line) || state.unsure === undefined) continue;
      const isFirst = teller === undefined && ledger === undefined;
      const nowMs = line.beat + clock.skewMs;
      teller ??= new Notifier(ledger ?? { sinceMs: nowMs, told: {} }, pace);
      const message = isFirst ? teller.greeting(state, nowMs, true) : teller.step(state, nowMs);
      if (message !== undefined) texts.push(textOf(message, 0));
    }
  }
  await follow(0);
  return {
    async within(seconds) {
      await follow(seconds);
      return texts.splice(0);
    },
    ledger: () => defined(teller, "a teller").ledger,
  };
}

test("the death of a node with fifty deployments is reported in one message, once, even across restarts", async () => {
  fleet = await recorded("fifty-deployments", 3);
  const all = Array.from({ length: 50 }, (_, at) => `{name: web${at}, image: web, replicas: 3}`);
  await fleet.muster("apply -f - --wait", all.join("\n---\n"));
  const first = await listen();
  expect(await first.within(1)).toEqual(["Test message: Muster is monitoring 3 nodes and 50 deployments"]);
  const ledger = first.ledger();
  await fleet.powerOff(3);

  const second = await listen(ledger);
  const [death, ...others] = await second.within(35);
  expect(death).toMatch(/^n3 died\n {2}default\/web\d+, .* others \(each\): 1 replica moved to n[12]/);
  expect(others).toEqual([]);

  const third = await listen(second.ledger());
  await fleet.powerOn(3);
  expect(await third.within(25)).toEqual(["n3 is back"]);
});

test("a death and a return are reported once each while the clock is repeatedly set back", async () => {
  fleet = await WatchedFleet.open({ nodes: 3 });
  await fleet.muster("run web --name web --replicas 3");
  const yearMs = 365 * 86_400_000;
  const clock = { skewMs: yearMs };
  const listener = await listen(undefined, undefined, clock);
  await listener.within(1);
  clock.skewMs = 0;
  await listener.within(1);
  await fleet.powerOff(3);
  expect(await listener.within(35)).toEqual([expect.stringMatching(/^n3 died\n {2}default\/web/)]);
  await fleet.powerOn(3);
  await listener.within(5);
  clock.skewMs = -yearMs;
  expect(await listener.within(60)).toEqual(["n3 is back"]);
  expect(
    Object.values(listener.ledger().told).every(({ atMs }) => atMs < listener.ledger().sinceMs + yearMs / 2),
  ).toBe(true);
});

test("a death that ended while the add-on was down is reported, except on its first start", async () => {
  fleet = await WatchedFleet.open({ nodes: 3 });
  await fleet.muster("run web --name web --replicas 3");
  const ledger = (await listen()).ledger();
  const clock = await listen();
  await fleet.powerOff(3);
  await clock.within(15);
  await fleet.powerOn(3);
  await clock.within(5);
  const [successor, beginner] = [await listen(ledger), await listen()];
  expect(await successor.within(30)).toEqual([
    expect.stringMatching(/^n3 was declared dead, but is back\n {2}default\/web: 1 replica/),
    "n3 is back",
  ]);
  expect(await beginner.within(1)).toEqual([expect.stringContaining("Muster is monitoring")]);
});

test("a short cut of the add-on's own node is reported as that node's outage, and its replica as back", async () => {
  fleet = await WatchedFleet.open({ nodes: 3 });
  await fleet.muster("apply -f - --wait", "{name: web, image: web, place: {everywhere: true}}");
  const { within } = await listen();
  await within(15);
  await fleet.cut(1);
  expect(await within(4)).toEqual([]);
  await fleet.heal();
  expect(await within(30)).toEqual([
    "n1 was declared dead, but is back\n  default/web: 1 replica back on n1",
    "n1 is back",
  ]);
  for (const index of [2, 3]) await fleet.powerOff(index);
  expect((await within(20)).join()).toMatch(/n2 died.*n3 died/s);
});

test("a flapping node is suppressed until it stays up", async () => {
  fleet = await recorded("flapping-node", 3);
  const { within } = await listen();
  await within(1);
  const texts: string[] = [];
  for (let round = 0; round < 6; round += 1) {
    await fleet.powerOff(3);
    texts.push(...(await within(12)));
    await fleet.powerOn(3);
    texts.push(...(await within(19)));
  }
  expect(texts).toEqual(["n3 died", "n3 is back", "n3 died"]);
  expect(await within(15)).toEqual(["n3 is back"]);
});

test("a crash loop and its recovery are one message each, only for the configured namespaces", async () => {
  fleet = await recorded("crash-loop", 1);
  const [all, other] = [await listen(), await listen(undefined, ["shop"])];
  await fleet.muster("apply -f -", "{name: app, image: web, entrypoint: [/job, '3']}");
  expect((await all.within(90)).slice(1)).toEqual([
    expect.stringMatching(/^\[down\] default\/app: .*with 3.*\n {2}next: muster logs/),
  ]);
  await fleet.muster("apply -f -", "{name: app, image: web}");
  expect(await all.within(40)).toEqual(["default/app is healthy again"]);
  expect(await other.within(1)).toHaveLength(1);
});

test("a rolled-back update is reported, and so is a failed run even if the next run succeeds", async () => {
  fleet = await recorded("failed-update-and-job", 1);
  await fleet.muster("run web --name app");
  const { within } = await listen();
  await within(40);
  await fleet.muster("apply -f -", "{name: app, image: web, entrypoint: [/job, '3']}");
  expect(await within(90)).toEqual([
    expect.stringMatching(/^\[serving, at risk\] default\/app: version 2 failed and was rolled back/),
  ]);

  await fleet.muster("apply -f -", "{name: copy, image: web, entrypoint: [/job, '7'], job: {tries: 1}}");
  await within(3);
  await fleet.muster("apply -f -", "{name: copy, image: web, entrypoint: [/job], job: {tries: 1}}");
  expect(await within(40)).toEqual([
    expect.stringMatching(/^\[needs attention\] default\/copy: run 1 failed: .*7/),
    "default/copy has recovered: run 2 succeeded",
  ]);
});

test("one current copy and its recovery are reported, but the resync after a restart is not", async () => {
  fleet = await recorded("lost-secondary", 3);
  await fleet.muster("node taint n1 voter");
  await fleet.muster("node label n2 first=yes");
  await fleet.muster("run web --name db -v data:/data --copies 2 --storage 64Mi --prefer first=yes --wait");
  const { within } = await listen();
  await within(10);
  await fleet.muster("restart db");
  expect(await within(30)).toEqual([]);
  await fleet.powerOff(3);
  expect((await within(35)).join()).toContain("default/db: one current copy: n3 is down");
  await fleet.powerOn(3);
  expect((await within(40)).join()).toContain("default/db is healthy again");
  await fleet.powerOff(3);
  await within(35);
  await fleet.powerOff(2);
  expect((await within(60)).join()).toContain("default/db: no leader responds");
});

test("differing copies are reported, and do not hide a later outage", async () => {
  fleet = await recorded("differing-copies", 3);
  await fleet.muster("node taint n1 voter");
  await fleet.muster("run web --name db -v data:/data --copies 2 --storage 64Mi --verify-every 1m --wait");
  const { within } = await listen();
  await within(10);
  await fleet.damageCopies(3);
  expect((await within(80)).join()).toMatch(/default\/db: the copies on .* differ.*--keep n3/s);
  await fleet.powerOff(2);
  await fleet.powerOff(3);
  expect((await within(60)).join()).toContain("default/db: no leader responds");
});
