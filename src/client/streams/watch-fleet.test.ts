import { afterEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defined } from "../../model/assert.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { followEventsOfOne } from "./events-of-one.ts";
import { MusterClient } from "../muster-client.ts";
import { watchFleet } from "./watch-fleet.ts";
import { oneSocket } from "../connection/connector.ts";

const undo: (() => unknown)[] = [];
afterEach(async () => {
  for (const step of undo.splice(0).toReversed()) await step();
});

/** Starts one fake agent per response. They are used in order, and `asked` collects the request bodies. */
function fleetThatAnswers(...responses: readonly (() => Response)[]) {
  const directory = mkdtempSync(join(tmpdir(), "muster-watch-"));
  undo.push(() => rmSync(directory, { recursive: true }));
  const asked: unknown[] = [];
  const ways = responses.map((response, at) => {
    const socketPath = join(directory, `${at}.sock`);
    const fetch = async (request: Request): Promise<Response> => {
      if (request.method === "POST") asked.push(await request.json());
      return response();
    };
    const server = Bun.serve({ unix: socketPath, fetch });
    undo.push(() => server.stop(true));
    return { socketPath };
  });
  const client = new MusterClient({
    count: ways.length,
    open: async () => defined(ways[0], "one more machine"),
    markFailed: () => void ways.shift(),
    unreachable: ({ socketPath }, cause) => oneSocket(socketPath).unreachable({ socketPath }, cause),
  });
  return { client, asked };
}

const linesOf = (lines: readonly object[]): string =>
  lines.map((line) => `${JSON.stringify(line)}\n`).join("");
const ending =
  (...lines: readonly object[]) =>
  () =>
    new Response(linesOf(lines));
const staying = (text: string) => () =>
  new Response(new ReadableStream({ start: (stream) => stream.enqueue(text) }));
const refusing = (problem: Problem) => () => Response.json({ problem }, { status: 400 });
const { signal } = new AbortController();

test("a reader sends its versions to the next machine after a stream closes or stalls", async () => {
  const synced = { synced: true, unsure: ["shop/db"] };
  const state = (name: string, version: string) => ({ deployment: `shop/${name}`, version, is: {} });
  const first = [state("web", "1"), state("old", "1"), { event: "shop/web", version: "1.4" }];
  const second = [
    { deployment: "shop/old", gone: true },
    state("web", "2"),
    { event: "shop/web", missed: true },
    synced,
  ];
  const { client, asked } = fleetThatAnswers(
    ending(...first),
    staying(linesOf(second)),
    staying(linesOf([{ beat: 1 }])),
  );
  const lines: unknown[] = [];
  const breaks: string[] = [];
  const onBreak = ({ message }: Error): void => void breaks.push(message);
  const request = { tail: 0, have: { deployment: { "shop/db": "7" } } };
  for await (const line of watchFleet(client, request, { signal, onBreak, silenceMs: 1_000 })) {
    if ("beat" in line) break;
    lines.push(line);
  }
  expect(lines).toEqual([...first, ...second]);
  expect(breaks.join("\n")).toMatch(/closed the stream\n.*stopped responding/);
  const event = { "shop/web": "1.4" };
  const last = { have: { deployment: { "shop/db": "7", "shop/web": "2" }, event, node: {}, namespace: {} } };
  expect(asked).toEqual([
    request,
    { tail: 0, have: { deployment: { "shop/db": "7", "shop/web": "1", "shop/old": "1" }, event } },
    last,
  ]);
});

test("a permanent error ends the watch", async () => {
  const invalid = fleetThatAnswers(refusing({ code: "invalid-request", message: "no such kind" }));
  await expect(watchFleet(invalid.client, {}, { signal }).next()).rejects.toThrow("no such kind");
});

test("a deployment's events resume on the next machine, even in the middle of a log entry", async () => {
  const all = [
    [1, 1],
    [1, 2],
    [1, 2],
    [1, 2],
    [2, 1],
  ].map(([epoch, index], cause) => ({ epoch, index, cause: `${cause}` }));
  const reported = (events: readonly object[]): string =>
    events.map((one) => `data: ${JSON.stringify(one)}\n\n`).join("");
  const cut = `${reported(all.slice(0, 3))}event: problem\ndata: {"code":"stopping","message":"ends"}\n\n`;
  const { client } = fleetThatAnswers(
    () => new Response(cut),
    () => new Response(reported(all)),
  );
  const events = followEventsOfOne(client, { namespace: "shop", name: "web" }, { sinceIndex: 2, signal });
  expect((await Array.fromAsync(events)).map(({ cause }) => cause)).toEqual(["1", "2", "3", "4"]);
});

test("300 followed logs do not block other requests", async () => {
  const { client } = fleetThatAnswers(staying('{"text":"hello"}\n'));
  const abort = new AbortController();
  undo.push(() => abort.abort());
  const streams = Array.from({ length: 300 }, (_, at) =>
    client.logs({ namespace: "shop", name: `web-${at}` }, { follow: true, signal: abort.signal }),
  );
  const first = await Promise.all(streams.map((stream) => stream.next()));
  expect(first.filter(({ value }) => value?.text === "hello")).toHaveLength(300);
  await client.saveImages([], abort.signal);
  const ends = Promise.all(streams.map((stream) => stream.next()));
  abort.abort();
  expect((await ends).every(({ done }) => done)).toBe(true);
});
