/** The decisions over whole simulated fleets: the lines of `watch` go in, and messages come out. */
import { afterEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../edge/client/muster-client.ts";
import { watchFleet } from "../../edge/client/watch-fleet.ts";
import { defined } from "../../model/assert.ts";
import { textOf } from "./message.ts";
import { linesKept, Picture } from "./picture.ts";
import { Teller, type Ledger } from "./teller.ts";

const pace = { gatherMs: 5_000, patienceMs: 10_000 };
let node: MemoryNode;
const ends: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
  await node.close();
});

async function listen(ledger?: Ledger, namespaces?: readonly string[]) {
  const picture = new Picture(namespaces);
  const texts: string[] = [];
  const over = new AbortController();
  let teller: Teller | undefined;
  let nowMs = 0;
  const reading = (async () => {
    const request = { kinds: ["deployment", "node", "event"], tail: linesKept } as const;
    for await (const line of watchFleet(new MusterClient(node.socketPath), request, {
      signal: over.signal,
    })) {
      picture.hear(line);
      if (!("beat" in line) || picture.unsure === undefined) continue;
      nowMs = line.beat;
      const isFirst = teller === undefined && ledger === undefined;
      teller ??= new Teller(ledger ?? { sinceMs: nowMs, told: {} }, pace);
      const message = isFirst ? teller.greeting(picture, nowMs, true) : teller.step(picture, nowMs);
      if (message !== undefined) texts.push(textOf(message, 0));
    }
  })();
  const end = async (): Promise<Ledger> => {
    over.abort();
    await reading;
    return defined(teller, "a teller").ledger;
  };
  ends.push(end);
  await waitFor("it has begun", async () => teller);
  /** The messages of so many of the fleet's seconds. */
  async function within(seconds: number): Promise<readonly string[]> {
    const untilMs = nowMs + seconds * 1_000;
    await waitFor("the time is over", async () => nowMs >= untilMs || undefined);
    return texts.splice(0);
  }
  return { within, end, picture };
}

async function must(words: string, input?: string): Promise<void> {
  expect(await node.muster(words, input)).toMatchObject({ code: 0 });
}

test("a machine with fifty deployments is one message, also of a successor, and is told once", async () => {
  node = await createMemoryNode({ nodes: 3 });
  const all = Array.from({ length: 50 }, (_, at) => `{name: web${at}, image: web, replicas: 3}`);
  await must("apply -f - --wait", all.join("\n---\n"));
  const first = await listen();
  expect(await first.within(1)).toEqual(["Muster tells here what happens to 3 machines and 50 deployments"]);
  const ledger = await first.end();
  node.world.powerOff(node.world.node(3));

  const second = await listen(ledger);
  const [death, ...others] = await second.within(35);
  expect(death).toMatch(/^n3 died\n {2}default\/web\d+, .* others: of each, 1 replica moved to n[12]/);
  expect(others).toEqual([]);

  const third = await listen(await second.end());
  await node.world.startAgent(node.world.node(3));
  expect(await third.within(25)).toEqual(["n3 is back"]);
});

test("a death that was over before anybody looked is told, but not by a first start", async () => {
  node = await createMemoryNode({ nodes: 3 });
  await must("run web --name web --replicas 3");
  const ledger = await (await listen()).end();
  const clock = await listen();
  node.world.powerOff(node.world.node(3));
  await clock.within(15);
  await node.world.startAgent(node.world.node(3));
  await clock.within(5);
  const [successor, beginner] = [await listen(ledger), await listen()];
  expect(await successor.within(30)).toEqual([
    expect.stringMatching(/^n3 was dead for a while\n {2}default\/web: 1 replica/),
    "n3 is back",
  ]);
  expect(await beginner.within(1)).toEqual([expect.stringContaining("Muster tells")]);
});

test("a machine that flaps is soon told no more, until it stays", async () => {
  node = await createMemoryNode({ nodes: 3 });
  const { within } = await listen();
  await within(1);
  const texts: string[] = [];
  for (let round = 0; round < 6; round += 1) {
    node.world.powerOff(node.world.node(3));
    texts.push(...(await within(12)));
    await node.world.startAgent(node.world.node(3));
    texts.push(...(await within(19)));
  }
  expect(texts).toEqual(["n3 died", "n3 is back", "n3 died"]);
  expect(await within(15)).toEqual(["n3 is back"]);
});

test("a crash loop is one message and its end another, in the wanted namespaces alone", async () => {
  node = await createMemoryNode();
  const [all, other] = [await listen(), await listen(undefined, ["shop"])];
  await must("apply -f -", "{name: app, image: web, entrypoint: [/job, '3']}");
  expect((await all.within(90)).slice(1)).toEqual([
    expect.stringMatching(/^default\/app: .*with 3.*\n {2}next: muster logs/),
  ]);
  await must("apply -f -", "{name: app, image: web}");
  expect(await all.within(40)).toEqual(["default/app is well again"]);
  expect(await other.within(1)).toHaveLength(1);
});

test("an update that was taken back and a failed run are told, the run also when the next one went well", async () => {
  node = await createMemoryNode();
  await must("run web --name app");
  const { within } = await listen();
  await within(40);
  await must("apply -f -", "{name: app, image: web, entrypoint: [/job, '3']}");
  expect(await within(90)).toEqual([
    expect.stringMatching(/^default\/app: version 2 has failed and was taken back/),
  ]);

  await must("apply -f -", "{name: copy, image: web, entrypoint: [/job, '7'], job: {tries: 1}}");
  await within(3);
  await must("apply -f -", "{name: copy, image: web, entrypoint: [/job], job: {tries: 1}}");
  expect(await within(40)).toEqual([
    expect.stringMatching(/^default\/copy: run 1 failed: .*7/),
    "default/copy is well again",
  ]);
});
