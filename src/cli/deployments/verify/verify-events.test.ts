import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import {
  formatCheckpoint,
  linked,
  zeroHash,
  type ChainedEvent,
  type Checkpoint,
} from "../../../model/history/chain.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { runAgainst, type CliResult } from "../../testing/cli-harness.ts";
import { readExport } from "./exported-events.ts";

function chainOf(
  fields: Partial<ChainedEvent> = {},
  head: Checkpoint = { number: 0, hash: zeroHash },
): ChainedEvent[] {
  const event = {
    deployment: "default/web",
    index: 1,
    epoch: 1,
    atMs: 1,
    kind: "scaled",
    actor: "user",
    ...fields,
  };
  return linked(
    head,
    ["one", 'a "} \\', "größe", "four"].map((cause) => ({ ...event, cause })),
    sha256Hex,
  );
}

const web = chainOf();
const createdBy = (actor: string, fields: Partial<ChainedEvent> = {}) => [
  ...web.slice(0, 1),
  ...chainOf({ kind: "steward", actor, ...fields }, web[0]),
];
const newest = formatCheckpoint(defined(web[3], "an event"));
const linesOf = (values: readonly object[], indent = 0): string =>
  values.map((one) => `${JSON.stringify(one, undefined, indent)}\n`).join("");
const verify = (input: string, ...args: string[]): Promise<CliResult> =>
  runAgainst("/nonexistent", ["events", "--verify", "--file", "-", ...args], input);

test.each([
  ["a BOM and CRLF", `\ufeff${linesOf(web).replaceAll("\n", "\r\n")}`],
  ["pretty-printed objects", linesOf(web, 2)],
  ["an array", linesOf([web], 2)],
  ["overlapping exports in any order", linesOf([...web.slice(1), ...web.slice(0, 3)])],
  [
    "machine events and markers",
    linesOf([{ nodeName: "n1", kind: "joined" }, ...web, { deployment: "default/web", kind: "gone" }]),
  ],
  [
    "NATS headers",
    web
      .map(
        (one, at) =>
          `[#${at}] Received on "muster.deployment"\nNats-Msg-Id: 1\n\n${linesOf([{ ...one, bookmark: "b" }])}`,
      )
      .join("\n"),
  ],
])("a file with %s is intact", async (_name, input) => {
  expect(await verify(input)).toEqual({
    code: 0,
    out: `default/web: intact (4 events)\n  newest: ${newest}\n`,
    errors: "",
  });
});

test("a file in UTF-16 has the same events", () => {
  expect(readExport(Buffer.from(`\ufeff${linesOf(web)}`, "utf16le"))).toMatchObject({ value: web });
});

test.each([
  ["damaged: event 4 at line 4 does not match", 1, linesOf(web).replace("four", "five")],
  ["damaged: event 1 at line 1 does not match", 1, linesOf([{ ...web[0], by: "eve" }, ...web])],
  ["damaged: event 3 at line 2 follows an event that is missing", 1, linesOf(web.toSpliced(1, 1))],
  ["damaged: event 6 at line 5 follows", 1, linesOf([...web, ...chainOf({ atMs: 0 }, web[3]).slice(1)])],
  ["forked at an election", 1, linesOf([...web, ...chainOf({ kind: "steward", atMs: 2 }, web[1])])],
  ["no recovery explains", 1, linesOf([...web, ...chainOf({}, web[1])])],
  ["unverified: event 4 at line 4 is redacted", 1, linesOf(web).replace("four", "muster-withheld")],
  [
    "unverified: the event at line 5 has no hash",
    1,
    linesOf([...web, { ...web[0], cause: "forged", hash: undefined }]),
  ],
  [
    "different lineages, of epochs 2 and 1",
    0,
    linesOf([...web, ...chainOf({ kind: "founded", epoch: 2 }, web[1])]),
  ],
  ["starts a new chain", 0, linesOf([...web.slice(1), ...chainOf({ atMs: 90_000 })])],
  ["created the deployment at the same time", 0, linesOf([...createdBy("a"), ...createdBy("b")])],
  ["no recovery explains", 1, linesOf([...createdBy("a"), ...createdBy("a", { epoch: 2 })])],
  ["forked at an election", 1, linesOf([...createdBy("a"), ...createdBy("b", { atMs: 2 })])],
  ["earlier events are not checked", 0, linesOf(web.slice(2))],
  ["line 4 does not start a complete JSON object", 1, linesOf(web).slice(0, -9)],
  ["line 1 is not an event", 1, "{}"],
  ["no events of any deployment", 1, ""],
])("verification prints %j and exits with %d", async (message, exitCode, input) => {
  const { code, out, errors } = await verify(input);
  expect(out + errors).toContain(message);
  expect(code).toBe(exitCode);
});

test("--against needs a name if the file has several deployments", async () => {
  const input = linesOf([...web, ...chainOf({ deployment: "shop/db" })]);
  expect(JSON.parse((await verify(input, "--json")).out)).toMatchObject([
    { verdict: "intact" },
    { deployment: "shop/db" },
  ]);
  const results = await Promise.all(
    [[], ["web"], ["shop/db"]].map((name) => verify(input, "--against", newest, ...name)),
  );
  expect(results.map(({ code }) => code)).toEqual([2, 0, 1]);
});

test("endless input is refused at the size limit", async () => {
  expect((await verify("", "--file", "/dev/zero")).errors).toContain("larger than 64 MiB");
});

test.each(["--verify", "web --verify -f", "web --file x", "web --verify --against 4"])(
  "events %s is a usage error",
  async (args) => {
    expect((await runAgainst("/nonexistent", ["events", ...args.split(" ")])).code).toBe(2);
  },
);
