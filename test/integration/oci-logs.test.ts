/** Tests of container logs across file rotation. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { readdirSync, statSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import type { ContainerRuntime, LogReadOptions } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

const runsHere = canRun("OCI container logs", containerPrograms);
const lineCount = 3_000;
/** A batch is smaller than one log file of 20,000 bytes. */
const batch = 300;
/**
 * The script waits for a signal after each batch. If it filled two files before the runtime saved the first,
 * one would be lost.
 */
const counting = `trap go=1 USR1; i=0; while [ $i -lt ${lineCount} ]; do
  i=$((i+1)); go=; echo line $i
  while [ $((i % ${batch})) = 0 ] && [ $i != ${lineCount} ] && [ -z "$go" ]; do busybox usleep 5000; done
done`;

describe.if(runsHere)("OCI container logs", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;

  beforeEach(() => {
    rig = makeOciRig();
    runtime = rig.open();
  });
  afterEach(async () => {
    await runtime.close();
    await rig.dispose();
  });

  const start = async (script: string, logs: { fileBytes: number; files: number }): Promise<void> => {
    await runtime.create({ ...rig.spec("chatty", ["/bin/sh", "-c", script]), logs });
    await runtime.start("chatty");
  };
  const ended = (): Promise<true> =>
    waitFor("the container has exited", async () => {
      const [status] = await runtime.list();
      return status?.phase === "exited" ? true : undefined;
    });
  const textsOf = async (options: Partial<LogReadOptions> = {}): Promise<string[]> => {
    const texts: string[] = [];
    const all = { follow: false, signal: new AbortController().signal, ...options };
    for await (const line of runtime.logs("chatty", all)) texts.push(line.text);
    return texts;
  };
  const numbered = (first: number, last: number): string[] =>
    Array.from({ length: last - first + 1 }, (_, index) => `line ${first + index}`);
  const files = (): string[] =>
    readdirSync(join(rig.options.root, "containers/chatty")).filter((name) => name.startsWith("log"));
  const bytesOnDisk = (): number =>
    [
      ...new Map(
        files().map((name) => {
          const { ino, size } = statSync(join(rig.options.root, "containers/chatty", name), {
            throwIfNoEntry: false,
          }) ?? { ino: 0, size: 0 };
          return [ino, size];
        }),
      ).values(),
    ].reduce((sum, size) => sum + size, 0);

  /**
   * Signals `counting` to continue each time its batch is written, its file is saved, and `isRead` holds for
   * the last line.
   */
  const pace = async (isRead: (line: string) => boolean = () => true): Promise<void> => {
    const inodeOf = (name: string) =>
      statSync(join(rig.options.root, "containers/chatty", name), { throwIfNoEntry: false })?.ino;
    for (let count = batch; count <= lineCount; count += batch) {
      const line = `line ${count}`;
      await waitFor(
        `${line} is stored`,
        async () =>
          (await textsOf({ tail: 1 }))[0] === line && inodeOf("log") === inodeOf("log.kept") && isRead(line),
      );
      if (count < lineCount) await runtime.signal("chatty", constants.signals.SIGUSR1);
    }
  };

  test("the configured number of files is kept and read without a gap, also with tail and after an agent restart", async () => {
    await start(counting, { fileBytes: 20_000, files: 3 });
    await pace();
    await ended();
    expect(files()).toContain("log.2");
    const texts = await textsOf();
    // Two full files and a partial third. Each record has about 53 bytes.
    expect(texts.length).toBeGreaterThan((2 * 20_000) / 60);
    expect(texts).toEqual(numbered(lineCount - texts.length + 1, lineCount));
    expect(files()).not.toContain("log.3");
    await runtime.close();
    runtime = rig.open();
    expect(await textsOf()).toEqual(texts);
    for (const tail of [0, 1, 10, 400, 700])
      expect(await textsOf({ tail })).toEqual(texts.slice(texts.length - tail));
    expect(await textsOf({ tail: 1_000_000 })).toEqual(texts);
  });

  test("a follower sees each line once across rotations", async () => {
    const abort = new AbortController();
    await runtime.create({
      ...rig.spec("chatty", ["/bin/sh", "-c", counting]),
      logs: { fileBytes: 20_000, files: 2 },
    });
    const texts: string[] = [];
    const following = (async () => {
      for await (const line of runtime.logs("chatty", { follow: true, signal: abort.signal })) {
        texts.push(line.text);
        if (line.text === `line ${lineCount}`) break;
      }
    })();
    await runtime.start("chatty");
    await pace((line) => texts.includes(line));
    await following;
    expect(texts).toEqual(numbered(1, lineCount));
  });

  test("a container that floods its log stays within its size limit and does not block the runtime", async () => {
    const fileBytes = 1024 * 1024;
    await start("exec yes and more and more and more", { fileBytes, files: 3 });
    let most = 0;
    let inode = 0;
    let rotations = 0;
    // This loop samples the files as often as it can, to see their peak. It does not wait for a state.
    for (let samples = 0; rotations <= 10 || samples <= 50; samples += 1) {
      most = Math.max(most, bytesOnDisk());
      const now =
        statSync(join(rig.options.root, "containers/chatty/log"), { throwIfNoEntry: false })?.ino ?? 0;
      if (now !== inode) rotations += 1;
      inode = now;
      expect(await runtime.list()).toMatchObject([{ phase: "running" }]);
      await Bun.sleep(5);
    }
    // During rotation, one extra full file exists briefly.
    expect(most).toBeLessThanOrEqual(4.1 * fileBytes);
    await runtime.remove("chatty");
  });

  test("output without a trailing newline is a line, both while running and after exit", async () => {
    await start("echo one; printf two; exec busybox sleep 1000", { fileBytes: 20_000, files: 3 });
    await waitFor("two lines", async () => ((await textsOf()).length === 2 ? true : undefined));
    expect(await textsOf()).toEqual(["one", "two"]);
    expect(await textsOf({ tail: 1 })).toEqual(["two"]);
    await runtime.signal("chatty", 9);
    await ended();
    const followed: string[] = [];
    const abort = new AbortController();
    for await (const { text } of runtime.logs("chatty", { follow: true, signal: abort.signal }))
      if (followed.push(text) === 2) abort.abort();
    expect(followed).toEqual(["one", "two"]);
  });

  test("consecutive runs share one log, which stays within its size limit", async () => {
    const logs = { fileBytes: 20_000, files: 3 };
    const script = "i=0; while [ $i -lt 150 ]; do i=$((i+1)); echo line $i; done; printf 'the end'";
    let before: string | undefined;
    for (let run = 0; run < 12; run += 1) {
      const id = `chatty-${run}`;
      const place = before === undefined ? {} : { replaces: before };
      await runtime.create({ ...rig.spec(id, ["/bin/sh", "-c", script]), logs, ...place });
      await runtime.start(id);
      await waitFor("the container has exited", async () =>
        (await runtime.list()).every(({ phase }) => phase === "exited") ? true : undefined,
      );
      before = id;
    }
    const texts: string[] = [];
    for await (const { text } of runtime.logs("chatty-11", {
      follow: false,
      signal: new AbortController().signal,
    }))
      texts.push(text);
    const run = [...numbered(1, 150), "the end"];
    expect(texts.length).toBeGreaterThan(4 * run.length);
    expect(texts).toEqual(
      Array.from({ length: 12 }, () => run)
        .flat()
        .slice(-texts.length),
    );
    const directory = join(rig.options.root, "containers/chatty-11");
    const sizes = new Map(
      readdirSync(directory)
        .filter((name) => name.startsWith("log"))
        .map((name) => statSync(join(directory, name)))
        .map(({ ino, size }) => [ino, size]),
    );
    expect(Math.max(...sizes.values())).toBeLessThan(21_000);
    expect(sizes.size).toBeLessThanOrEqual(3);
  });

  test("without an agent, the log grows by at most two files", async () => {
    const fileBytes = 256 * 1024;
    await start("exec yes again and again", { fileBytes, files: 5 });
    await waitFor("a log file is saved", async () => (files().includes("log.kept") ? true : undefined));
    await runtime.close();
    const before = bytesOnDisk();
    // The fault: the container writes for this long without an agent.
    await Bun.sleep(500);
    expect(bytesOnDisk()).toBeLessThanOrEqual(before + 2.1 * fileBytes);
    runtime = rig.open();
    await runtime.signal("chatty", 9);
    await ended();
    expect((await textsOf({ tail: 3 })).length).toBe(3);
  });
});
