/** Tests of the logs of removed replicas, from the command to the archives of three simulated machines. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import type { ReplicaLogLine } from "../../api/containers.ts";
import { ResumedLogs } from "../../client/streams/resumed-logs.ts";

const since = "--since 1970-01-02T00:00:00Z";
let node: MemoryNode;

beforeAll(async () => {
  node = await createMemoryNode({ nodes: 3 });
  await deploy("web", "n2");
  await deploy("web", "n3");
});
afterAll(() => node.close());

async function outputOf(words: string, input?: string): Promise<string> {
  const { code, out, errors } = await node.muster(words, input);
  expect(code, `${words}: ${errors}`).toBe(0);
  return out;
}

function deploy(name: string, on: string, namespace = "default"): Promise<string> {
  return outputOf(
    "apply -f - --wait",
    JSON.stringify({ name, namespace, image: "web", env: { ON: on }, place: { on: [`node=${on}`] } }),
  );
}

/** Returns the prefix of the first line of each container. */
async function prefixesOf(words: string): Promise<readonly string[]> {
  return (await outputOf(`logs ${words}`)).match(/^.*(?= \| hello$)/gm) ?? [];
}

/** Makes a deployment's containers print a line. */
function print(name: string, text: string): void {
  for (const { machine, skewMs } of node.world.live)
    for (const { spec, lines, readers } of machine.all()) {
      if (spec.labels["muster.deployment"] !== `default/${name}`) continue;
      lines.push({ stream: "stdout", atMs: Math.floor(machine.clock.wallMs() + skewMs), text });
      for (const wake of readers) wake();
    }
}

test("--since includes a replica that moved and was replaced, and plain logs does not", async () => {
  expect(await prefixesOf(`web ${since}`)).toEqual(["web/0 v1", "web/1 v2"]);
  expect(await prefixesOf("web")).toEqual(["web/1"]);
  expect((await node.muster(`logs web/0 ${since}`)).errors).toBe("note: the next lines are from v1\n");
});

test("--tail counts a replica's lines across machines", async () => {
  for (const on of ["n1", "n2", "n3"]) await deploy("other", on, "tails");
  const all = (await outputOf(`logs tails/other/0 ${since} -t`)).split("\n");
  expect(all).toHaveLength(5);
  for (const tail of [0, 1, 3, 9])
    expect(await outputOf(`logs tails/other/0 ${since} -t --tail ${tail}`)).toBe(
      all.slice(-tail - 1).join("\n"),
    );
});

test("--until leaves out later lines, and --tail then counts from that time", async () => {
  const lines = (await outputOf(`logs tails/other/0 ${since} -t`)).split("\n");
  const until = `--until ${lines[2]?.split(" ")[0]}`;
  expect(await outputOf(`logs tails/other/0 -t ${until}`)).toBe(`${lines[0]}\n${lines[1]}\n`);
  expect(await outputOf(`logs tails/other/0 -t ${until} --tail 1`)).toBe(`${lines[1]}\n`);
  expect(await node.muster(`logs web -f ${until}`)).toMatchObject({ code: 2 });
});

test("several names give each deployment's lines, with a prefix", async () => {
  expect(await prefixesOf("web/1 tails/other")).toEqual(["web/1", expect.stringMatching(/^other\//)]);
  expect((await node.muster("logs web nothing -f")).errors).toContain("no deployment");
});

test("--of-version finds a version from before its volume got copies", async () => {
  const project = (keys: string): string =>
    `name: copies\nservices: {web: {image: web, volumes: ["files:/f"]}}\nvolumes: {files: {${keys}}}`;
  await outputOf("apply -f - --wait", project(""));
  await outputOf("apply -f - --wait", project("x-muster-copies: 2, x-muster-storage: 128Mi"));
  expect(await prefixesOf("copies/web --of-version 1")).toEqual(["web/0 v1"]);
  expect(await prefixesOf(`copies/web ${since}`)).toEqual(["web/0 v1", expect.stringMatching(/ v2$/)]);
});

test("--previous of a version that never failed names the command that shows its logs", async () => {
  expect((await node.muster("logs web --previous --of-version 1")).errors).toContain(
    "logs default/web --of-version 1",
  );
  expect((await node.muster("logs web --previous --of-version 9")).errors).toContain("--since 1h");
  expect(await prefixesOf("web --of-version 1")).toEqual(["web/0 v1"]);
});

test.each([
  ["nothing", "no deployment"],
  ["--all -n nothing", "no deployment"],
  ["web/7", "no running replica 7"],
  ["web -c side", "no container side"],
  ["web --of-version 9", "no version 9"],
])("logs %s --since fails with the reason", async (words, reason) => {
  expect(await node.muster(`logs ${words} ${since}`)).toMatchObject({
    out: "",
    errors: expect.stringContaining(reason),
  });
});

test("the logs of a stopped or deleted deployment stay readable, also with --all", async () => {
  await deploy("brief", "n1");
  await outputOf("stop brief --wait");
  expect((await node.muster("logs brief")).errors).toContain("--since 1h");
  expect(await prefixesOf(`brief ${since}`)).toEqual(["brief/0 v1"]);
  await outputOf("delete brief --wait");
  const deleted = expect.stringMatching(/^brief\/0 [0-9a-f]{7}$/);
  expect(await prefixesOf(`brief -f ${since}`)).toEqual([deleted]);
  expect(await prefixesOf(`--all ${since}`)).toEqual(["web/0 v1", "web/1 v2", deleted]);
});

test("the logs of a sleeping replica are readable", async () => {
  await outputOf(
    "apply -f - --wait",
    "{ name: nap, image: web, ports: ['8080:80'], scale: { min: 0, idle: 5s } }",
  );
  await waitFor("nap sleeps", async () => (await outputOf("ps")).includes("asleep"));
  expect(await prefixesOf(`nap ${since}`)).toEqual(["nap/0 v1"]);
});

test("--since shows each run of a job once", async () => {
  await outputOf(
    "apply -f -",
    "{ name: report, image: web, entrypoint: [flood, '2'], job: { schedule: '0 0 1 6 *' } }",
  );
  for (const _ of [1, 2]) await outputOf("runs begin report --wait");
  expect(await node.muster(`logs report ${since}`)).toMatchObject({
    out: "report/0 run 1 | x\nreport/0 run 2 | x\n",
    errors: "",
  });
});

test.each([-400, 400])(
  "following loses and repeats no line of a node whose clock is off by %d ms",
  async (skewMs) => {
    node.world.node(3).skewMs = skewMs;
    const [written, seen]: [string[], string[]] = [[], []];
    const { clock } = node.world.node(3).machine;
    const write = (): void => {
      written.push(`${skewMs}: ${written.length}`);
      print("web", written.at(-1) ?? "");
      if (written.length < 400) clock.at(clock.now() + 0.5, write);
    };
    write();
    const { signal } = new AbortController();
    for await (const { text } of await node.agent.containers.namespaceLogs("default", {
      follow: true,
      signal,
    })) {
      if (text.startsWith(`${skewMs}:`)) seen.push(text);
      if (text === `${skewMs}: 399`) break;
    }
    expect(seen).toEqual(written);
  },
);

test("a followed namespace includes a later deployment, with its version", async () => {
  const stop = new AbortController();
  const lines = await node.agent.containers.namespaceLogs("default", {
    follow: true,
    tail: 0,
    signal: stop.signal,
  });
  const seen: ReplicaLogLine[] = [];
  const reading = Array.fromAsync(lines, (line) => seen.push(line));
  await deploy("late", "n1");
  expect(await waitFor("a line", async () => seen[0])).toMatchObject({
    name: "late",
    version: 1,
    text: "hello",
  });
  stop.abort();
  await reading;
});

test("a read that resumes after any line delivers each line once", async () => {
  const query = { follow: false, history: true, signal: new AbortController().signal };
  const read = async (next: typeof query | ReturnType<ResumedLogs["nextQuery"]>) =>
    Array.fromAsync(await node.agent.containers.namespaceLogs("default", next));
  const all = await read(query);
  for (const count of [1, 3, 5, 100, all.length]) {
    const position = new ResumedLogs(query);
    const first = all.slice(0, count).filter((line) => position.isNew(line));
    expect([...first, ...(await read(position.nextQuery())).filter((line) => position.isNew(line))]).toEqual(
      all,
    );
  }
});

test("a dashboard's stream does not resume at the last line of a long removed replica", () => {
  const position = new ResumedLogs({
    follow: true,
    history: true,
    tail: 9,
    signal: new AbortController().signal,
  });
  for (const replica of [0, 1])
    position.isNew({ replica, atMs: replica * 86_400_000, stream: "stdout", text: "" });
  expect(position.nextQuery().sinceMs).toBeGreaterThan(86_000_000);
});

test("a machine whose disk hangs is named, after the lines of the other machines", async () => {
  using _read = spyOn(node.world.node(2).machine.logArchive, "read").mockImplementation(async function* () {
    yield await new Promise<never>(() => {});
  });
  const { code, out, errors } = await node.muster(`logs web ${since}`);
  expect(code).not.toBe(0);
  expect(out).toStartWith("web/1 v2 | hello");
  expect(errors).toContain("n2 (no data for 10 s)");
});

test("a machine that cannot list its old logs still gives those of its current replica", async () => {
  using _list = spyOn(node.world.node(3).machine.logArchive, "list").mockImplementation(() =>
    Promise.reject(new Error("EIO")),
  );
  expect(await prefixesOf(`web ${since}`)).toEqual(["web/0 v1", "web/1 v2"]);
});

test("a machine that is off is named in a note", async () => {
  node.world.powerOff(node.world.node(2));
  expect(await node.muster(`logs web ${since}`)).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^web\/1 v2/),
    errors: "note: no response from n2; any logs stored there are missing\n",
  });
});
