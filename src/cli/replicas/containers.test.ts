/** Tests attach, cp, stats and top against an in-memory fleet. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, mock, spyOn, test } from "bun:test";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { gnuTar, systemTars, useTar } from "../../../test/system-tars.ts";
import { defined } from "../../model/assert.ts";
import { ok } from "../../model/outcome.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import type { ContainerRuntime } from "../../ports/container-runtime.ts";
import { AgentUnreachable } from "../../client/failures.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { waitUntilReady } from "../../client/waiting/wait.ts";
import type { CliContext, ConsoleTerminal } from "../terminal/console.ts";
import { runCli } from "../run-cli.ts";
import { beforeKeys } from "./session-console.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-cli-containers-"));
let node: MemoryNode;

beforeAll(async () => {
  node = await createMemoryNode({ doubles: { runtime: busy } });
  const client = new MusterClient(node.socketPath);
  const containers = {
    web: { image: "web" },
    shell: { image: "web", stdin: true, terminal: true },
    pipe: { image: "web", stdin: true },
  } as const;
  const { signal } = new AbortController();
  for (const [name, container] of Object.entries(containers)) {
    const key = { namespace: "default", name };
    const spec = { ...key, replicas: 1, template: singleContainer(container) };
    await waitUntilReady(client, key, await client.declare(spec, { createOnly: true }), {
      timeoutMs: 10_000,
      signal,
    });
  }
});
afterEach(() => mock.restore());
afterAll(async () => {
  await node.close();
  rmSync(directory, { recursive: true });
});

/** Makes every container use a tenth of a core. */
function busy(runtime: ContainerRuntime): ContainerRuntime {
  const usage = runtime.usage.bind(runtime);
  runtime.usage = async () =>
    (await usage()).map((one) => ({
      ...one,
      cpuMicros: one.atMs * 100,
      memoryBytes: 2 ** 25,
      pids: 3,
      sentBytes: 1024,
    }));
  return runtime;
}

interface Settings {
  readonly input?: readonly (string | Uint8Array)[];
  readonly interrupted?: AbortSignal;
  readonly terminal?: ConsoleTerminal;
  /** Called after each write with all output so far. */
  readonly printed?: (out: string) => unknown;
}

async function muster(args: readonly string[], settings: Settings = {}) {
  const chunks: Buffer[] = [];
  let errors = "";
  const context: CliContext = {
    env: { MUSTER_SOCKET: node.socketPath },
    exitCode: 0,
    console: {
      write: async (data) => {
        chunks.push(Buffer.from(data));
        settings.printed?.(Buffer.concat(chunks).toString());
      },
      writeError: async (data) => void (errors += Buffer.from(data).toString()),
      input: async function* () {
        for (const piece of settings.input ?? []) yield Buffer.from(piece);
      },
      interrupted: settings.interrupted ?? new AbortController().signal,
      terminal: settings.terminal,
    },
  };
  const code = await runCli(args, context);
  const bytes = Buffer.concat(chunks);
  return { code, out: bytes.toString(), bytes, errors };
}

function fakeTerminal(): { readonly terminal: ConsoleTerminal; readonly states: string[]; resize(): void } {
  const states: string[] = [];
  const listeners: (() => void)[] = [];
  return {
    states,
    resize: () => listeners.forEach((listener) => listener()),
    terminal: {
      size: () => ({ columns: 91, rows: 33 }),
      raw: () => {
        states.push("raw");
        return () => states.push("as it was");
      },
      onResize: (listener) => {
        listeners.push(listener);
        return () => states.push("not listening");
      },
    },
  };
}

describe("attach", () => {
  test("shows the output of a process without stdin, and exits with 0 when interrupted", async () => {
    const abort = new AbortController();
    const attaching = spyOn(node.agent.containers, "attach").mockImplementationOnce(async (...asked) => {
      setTimeout(() => abort.abort(), 0);
      return node.agent.containers.attach(...asked);
    });
    const seen = await muster(["attach", "web/0"], { input: ["unheard\n"], interrupted: abort.signal });
    expect([seen.code, seen.out]).toEqual([0, ""]);
    const key = { namespace: "default", name: "web" };
    expect(attaching.mock.calls[0]).toEqual([key, { replica: 0, container: "main" }, undefined]);
  });

  test("forwards input and output, and exits with 0 when interrupted", async () => {
    const abort = new AbortController();
    const { code, out } = await muster(["attach", "pipe", "-n", "default"], {
      input: ["one\n", "two\n"],
      interrupted: abort.signal,
      printed: (text) => text.endsWith("two\n") && abort.abort(),
    });
    expect([code, out]).toEqual([0, "one\ntwo\n"]);
    expect(node.world.running()).toHaveLength(3);
  });

  test("sends the terminal size, detaches on Ctrl-P Ctrl-Q, and restores the terminal", async () => {
    const attaching = spyOn(node.agent.containers, "attach");
    const { terminal, states } = fakeTerminal();
    const { code, errors } = await muster(["attach", "shell"], {
      terminal,
      input: [Uint8Array.of(16), Uint8Array.of(17)],
    });
    expect(code).toBe(0);
    expect(errors).toContain("control-P control-Q");
    expect(attaching.mock.lastCall?.[2]).toEqual({ columns: 91, rows: 33 });
    expect(states).toEqual(["raw", "not listening", "as it was"]);
  });

  test("rejects an unknown container and lists the existing ones", async () => {
    const { code, errors } = await muster(["attach", "web", "-c", "side"]);
    expect(code).toBe(2);
    expect(errors).toContain("has no container side");
    expect(errors).toContain("main");
  });
});

test("the detach keys are detected across chunks, and partial matches are passed through", async () => {
  const pass = async (...pieces: readonly (readonly number[])[]): Promise<[number[], boolean]> => {
    let isFound = false;
    const source = async function* () {
      for (const piece of pieces) yield Uint8Array.from(piece);
    };
    const passed: number[] = [];
    for await (const piece of beforeKeys(source(), [16, 17], () => (isFound = true))) passed.push(...piece);
    return [passed, isFound];
  };
  expect(await pass([1, 16, 17, 2])).toEqual([[1], true]);
  expect(await pass([1, 16], [17, 2])).toEqual([[1], true]);
  expect(await pass([16, 1, 17])).toEqual([[16, 1, 17], false]);
  expect(await pass([16, 16], [17])).toEqual([[16], true]);
  expect(await pass([1], [16])).toEqual([[1, 16], false]);
});

describe.each(systemTars)("cp with %s", (tar) => {
  useTar(tar);
  /** The archives copied into the container, by path. */
  const archives = (): Map<string, Uint8Array> =>
    defined(
      node.world
        .node(1)
        .machine.all()
        .find(({ spec }) => spec.labels["muster.deployment"] === "default/web"),
      "the container of web",
    ).archives;
  const from = (path: string) => new Uint8Array(archives().get(path) ?? []);
  const place = (name: string): string => {
    const path = join(directory, `${name}-${Bun.randomUUIDv7()}`);
    mkdirSync(path);
    return path;
  };
  beforeEach(() => archives().clear());
  const shelve = async (path: string, files: Record<string, string>): Promise<void> => {
    archives().set(path, await new Bun.Archive(files).bytes());
  };

  test("uploads a directory as one archive with the directory's name at the top", async () => {
    const source = place("site");
    writeFileSync(join(source, "page"), "a page", { mode: 0o640 });
    symlinkSync("page", join(source, "link"));
    const { code, out } = await muster(["cp", source, "web/0:/srv"]);
    expect({ code, out }).toEqual({ code: 0, out: "" });
    const listed = await Bun.$`${gnuTar} --list --verbose --file=- < ${new Response(from("/srv"))}`
      .quiet()
      .text();
    expect(listed).toMatch(/-rw-r----- .* site-[\w-]+\/page$/m);
    expect(listed).toMatch(/link -> page$/m);
  });

  test("warns that the target may be incomplete when an upload is interrupted", async () => {
    const reset = Object.assign(new Error("reset"), { code: "ECONNRESET" });
    const copyIn = spyOn(MusterClient.prototype, "copyIn");
    const copy = () => muster(["cp", "-", "web:/srv"]);
    const warning = "the copy was interrupted, so files at /srv of default/web may be incomplete";
    for (const cause of [
      new AgentUnreachable(node.socketPath, { cause: reset }),
      new ProblemError({ code: "unreachable", message: "n2 broke off the request" }),
    ]) {
      copyIn.mockImplementationOnce(async (_key, _choice, { archive }) => {
        await archive.getReader().read();
        throw cause;
      });
      const { code, errors } = await muster(["cp", "-", "web:/srv"], { input: ["a part"] });
      expect({ code, errors }).toEqual({ code: 125, errors: expect.stringContaining(warning) });
    }
    copyIn.mockRejectedValueOnce(new AgentUnreachable(node.socketPath));
    expect(await copy()).toMatchObject({ code: 3, errors: expect.not.stringContaining(warning) });
  });

  test("uploads only a directory's contents for DIR/.", async () => {
    const source = place("inner");
    writeFileSync(join(source, "page"), "a page");
    await muster(["cp", `${source}/.`, "web:srv"]);
    const files = await new Bun.Archive(from("/srv")).files();
    expect([...files.keys()].map((name) => name.replace(/^\.\//, ""))).toEqual(["page"]);
  });

  test("downloads a file under its own name, under a new name, and over an existing file", async () => {
    await shelve("/etc/note", { note: "what it says" });
    const target = place("out");
    const { out } = await muster(["cp", "web:/etc/note", target, "--json"]);
    expect(JSON.parse(out)).toMatchObject({ from: "web:/etc/note", to: target });
    expect(readFileSync(join(target, "note"), "utf8")).toBe("what it says");
    await muster(["cp", "web:/etc/note", join(target, "renamed")]);
    expect(readFileSync(join(target, "renamed"), "utf8")).toBe("what it says");
    await shelve("/etc/note", { note: "something else" });
    await muster(["cp", "web:/etc/note", target]);
    expect(readFileSync(join(target, "note"), "utf8")).toBe("something else");
    expect(readdirSync(target).toSorted()).toEqual(["note", "renamed"]);
  });

  test("merges a directory into an existing one", async () => {
    await shelve("/srv/site", { "site/new": "new", "site/old": "newer" });
    const target = place("joined");
    mkdirSync(join(target, "site"));
    writeFileSync(join(target, "site/old"), "old");
    writeFileSync(join(target, "site/kept"), "kept");
    expect((await muster(["cp", "web:/srv/site", target])).code).toBe(0);
    const read = (name: string): string => readFileSync(join(target, "site", name), "utf8");
    expect(["kept", "new", "old"].map(read)).toEqual(["kept", "new", "newer"]);
  });

  test("downloads only a directory's contents for DIR/., also when repeated", async () => {
    await shelve("/srv/site/.", { "site/page": "a page" });
    const target = join(place("contents"), "copy");
    for (const time of ["first", "second"]) {
      expect([time, (await muster(["cp", "web:/srv/site/.", target])).code]).toEqual([time, 0]);
      expect([time, readdirSync(target)]).toEqual([time, ["page"]]);
    }
  });

  test("never writes outside the target directory", async () => {
    const target = place("guarded");
    const evil = place("evil");
    writeFileSync(join(evil, "x"), "planted");
    const up =
      await Bun.$`${gnuTar} --create --absolute-names --file=- --directory=${evil} --transform=s,^,../, x`.quiet();
    archives().set("/evil", new Uint8Array(up.stdout));
    expect((await muster(["cp", "web:/evil", target])).code).toBe(1);
    symlinkSync(directory, join(evil, "way"));
    mkdirSync(join(evil, "real"));
    writeFileSync(join(evil, "real/planted"), "planted");
    const archive = join(evil, "archive.tar");
    await Bun.$`${gnuTar} --create --file=${archive} --directory=${evil} way`.quiet();
    await Bun.$`${gnuTar} --append --file=${archive} --directory=${evil} --transform=s,^real,way, real/planted`.quiet();
    archives().set("/evil", new Uint8Array(readFileSync(archive)));
    expect((await muster(["cp", "web:/evil", target])).code).toBe(1);
    expect(existsSync(join(directory, "planted"))).toBe(false);
    expect(existsSync(join(directory, "x"))).toBe(false);
    expect(readdirSync(target)).toEqual([]);
  });

  test("replaces symlinks left by an earlier copy instead of following them", async () => {
    const machine = place("machine");
    const target = place("backup");
    writeFileSync(join(machine, "file"), "the machine's own");
    const made = async (make: (tree: string) => void): Promise<void> => {
      const parent = place("made");
      mkdirSync(join(parent, "d"));
      make(join(parent, "d"));
      const packed = await Bun.$`${gnuTar} --create --file=- --directory=${parent} d`.quiet();
      archives().set("/tmp/d", new Uint8Array(packed.stdout));
    };
    await made((tree) => {
      symlinkSync(join(machine, "file"), join(tree, "file"));
      symlinkSync(machine, join(tree, "sub"));
      symlinkSync(join(machine, "new"), join(tree, "dangling"));
    });
    expect((await muster(["cp", "web:/tmp/d", target])).code).toBe(0);
    await made((tree) => {
      writeFileSync(join(tree, "file"), "planted");
      mkdirSync(join(tree, "sub"));
      writeFileSync(join(tree, "sub/file"), "planted");
      writeFileSync(join(tree, "dangling"), "planted");
    });
    expect((await muster(["cp", "web:/tmp/d", target])).code).toBe(0);
    expect(readdirSync(machine)).toEqual(["file"]);
    expect(readFileSync(join(machine, "file"), "utf8")).toBe("the machine's own");
    const copied = ["file", "sub/file", "dangling"].map((name) =>
      readFileSync(join(target, "d", name), "utf8"),
    );
    expect(copied).toEqual(["planted", "planted", "planted"]);
  });

  test("refuses a target that is a symlink to a directory, unless it ends with a slash", async () => {
    await shelve("/etc/note", { note: "what it says" });
    const machine = place("machine");
    const link = join(place("links"), "copy");
    symlinkSync(machine, link);
    const { code, errors } = await muster(["cp", "web:/etc/note", link]);
    expect({ code, files: readdirSync(machine) }).toEqual({ code: 1, files: [] });
    expect(errors).toContain(`write ${link}/ to copy into the directory that it points to`);
    expect((await muster(["cp", "web:/etc/note", `${link}/`])).code).toBe(0);
    expect(readdirSync(machine)).toEqual(["note"]);
  });

  test("follows a symlink in the path only within its own directory, for uploads and downloads", async () => {
    await shelve("/etc/note", { note: "what it says" });
    const machine = place("machine");
    writeFileSync(join(machine, "secret"), "the machine's own");
    const copy = place("copy");
    mkdirSync(join(copy, "monday"));
    symlinkSync("monday", join(copy, "latest"));
    symlinkSync(machine, join(copy, "out"));
    symlinkSync("out", join(copy, "hidden"));

    expect((await muster(["cp", "web:/etc/note", join(copy, "latest/note")])).code).toBe(0);
    expect(readdirSync(join(copy, "monday"))).toEqual(["note"]);
    for (const way of ["out", "hidden"])
      for (const words of [
        ["web:/etc/note", join(copy, way, "note")],
        ["web:/etc/note", `${copy}/${way}/../note`],
        [join(copy, way, "secret"), "web:/taken"],
      ]) {
        const { code, errors } = await muster(["cp", ...words]);
        expect({ words, code }).toEqual({ words, code: 1 });
        expect(errors).toContain(`${join(copy, way)} is a link to ${machine}`);
      }
    expect(readdirSync(machine)).toEqual(["secret"]);
    expect(archives().has("/taken")).toBe(false);
  });

  test("keeps the mode of an existing directory", async () => {
    const open = place("open");
    mkdirSync(join(open, "d"));
    chmodSync(join(open, "d"), 0o777);
    const packed = await Bun.$`${gnuTar} --create --file=- --directory=${open} d`.quiet();
    archives().set("/d", new Uint8Array(packed.stdout));
    const target = place("private");
    mkdirSync(join(target, "d"), { mode: 0o700 });
    expect((await muster(["cp", "web:/d", target])).code).toBe(0);
    expect(statSync(join(target, "d")).mode & 0o777).toBe(0o700);
  });

  test("skips pipes, clears setuid and setgid bits, and reports both", async () => {
    const source = place("source");
    writeFileSync(join(source, "program"), "", { mode: 0o755 });
    chmodSync(join(source, "program"), 0o6755);
    await Bun.$`mkfifo ${join(source, "pipe")}`;
    await Bun.$`ln ${join(source, "pipe")} ${join(source, "same-pipe")}`;
    const packed =
      await Bun.$`${gnuTar} --create --file=- --directory=${source} --transform=s,^[.],d, .`.quiet();
    archives().set("/d", new Uint8Array(packed.stdout));
    const target = place("harmless");
    const { code, errors } = await muster(["cp", "web:/d", target]);
    expect(code).toBe(0);
    expect(errors).toMatch(/note: devices and pipes are not copied: d\/(same-)?pipe, d\/(same-)?pipe\n/);
    expect(errors).toContain("note: copied without set-user-id and set-group-id: d/program\n");
    expect(readdirSync(join(target, "d"))).toEqual(["program"]);
    expect(statSync(join(target, "d/program")).mode & 0o7777).toBe(0o755);
    await Bun.$`rm -r ${join(target, "d")}`;
    const alone = await Bun.$`${gnuTar} --create --file=- --directory=${source} pipe`.quiet();
    archives().set("/d/pipe", new Uint8Array(alone.stdout));
    expect((await muster(["cp", "web:/d/pipe", target])).errors).toContain("not copied: pipe");
    expect(readdirSync(target)).toEqual([]);
  });

  test("fails and leaves no files when a download is interrupted", async () => {
    const cut = async function* () {
      yield (await new Bun.Archive({ big: "b".repeat(100_000) }).bytes()).subarray(0, 512);
      throw new Error("the holder went away");
    };
    spyOn(node.agent.containers, "copyOut").mockImplementation(async () => ok(cut()));
    const target = place("broken");
    expect((await muster(["cp", "web:/big", join(target, "big")])).code).not.toBe(0);
    expect(readdirSync(target)).toEqual([]);
  });

  test("reads and writes archives on standard input and output", async () => {
    await shelve("/note", { note: "n" });
    const { bytes } = await muster(["cp", "web:/note", "-"]);
    expect((await new Bun.Archive(new Uint8Array(bytes)).files()).has("note")).toBe(true);
    await muster(["cp", "-", "web:/copy"], { input: [bytes] });
    expect(from("/copy")).toEqual(new Uint8Array(bytes));
  });

  test("rejects invalid arguments with a reason", async () => {
    for (const [args, word] of [
      [["cp", "web:/a", "web:/b"], "both source and target"],
      [["cp", "/tmp", "/var"], "neither source nor target"],
      [["cp", "web:", "/tmp"], "has no container path"],
      [["cp", "we b:/x", "/tmp"], "is not a valid deployment name"],
    ] as const) {
      const { code, errors } = await muster(args);
      expect(code).toBe(2);
      expect(errors).toContain(word);
    }
    expect((await muster(["cp", "/no/such/file", "web:/tmp"])).errors).toContain(
      "/no/such/file does not exist",
    );
    expect((await muster(["cp", "web:/none", directory])).errors).toContain("there is no /none");
    await shelve("/x", { x: "x" });
    expect((await muster(["cp", "web:/x", join(directory, "none/")])).errors).toContain(
      "there is no directory",
    );
    expect(statSync(directory).isDirectory()).toBe(true);
  });
});

describe("stats and top", () => {
  test("print one table by default", async () => {
    const { code, out } = await muster(["stats"]);
    expect(code).toBe(0);
    expect(out).toMatch(/^REPLICA .*\n(\w+\/0 +main +n1 +10\.0% +32Mi +- +3 +0 +1Ki +0 +0 +- +-\n){3}$/);
  });

  test("filter by replica, namespace or node", async () => {
    expect(JSON.parse((await muster(["stats", "web/0", "--json"])).out)).toMatchObject([
      { name: "web", replica: 0 },
    ]);
    expect((await muster(["stats", "web/1", "--json"])).out).toBe("[]\n");
    expect((await muster(["stats", "-n", "other", "--json"])).out).toBe("[]\n");
    const usage = spyOn(node.agent.containers, "usage");
    expect((await muster(["stats", "-n", "other", "-A", "--node"])).out).toContain("web/0");
    expect(usage.mock.calls.map(([scope]) => scope)).toEqual(["node", "node"]);
  });

  test("list unresponsive nodes", async () => {
    const seen = await node.agent.containers.usage("fleet");
    spyOn(node.agent.containers, "usage").mockImplementation(async () => ({ ...seen, unreachable: ["n2"] }));
    expect((await muster(["stats"])).out).toEndWith("\nnot responding: n2\n");
    expect((await muster(["top"])).out).toContain("\nnot responding: n2\n\nNAMESPACE ");
  });

  test("repeat until interrupted, with one JSON value per line", async () => {
    const abort = new AbortController();
    const printed = (out: string): void => {
      if (out.split("\n").length > 3) abort.abort();
    };
    const { code, out } = await muster(["stats", "-f", "--interval", "10ms", "--json"], {
      interrupted: abort.signal,
      printed,
    });
    expect(code).toBe(0);
    const lines = out.trim().split("\n");
    expect(lines.length).toBe(3);
    for (const line of lines) expect(JSON.parse(line)[0].cpuMillis).toBe(100);
  });

  test("show machines and replicas, redrawn in place on a terminal", async () => {
    const once = await muster(["top"]);
    expect(once.out).toMatch(
      /^NODE .*\nn1 +50\.0% +2 +1Gi +4Gi +3\n\nNAMESPACE .*\n(default +\w+\/0 +n1 +10\.0% .*\n){3}$/,
    );
    const abort = new AbortController();
    const { out } = await muster(["top", "--interval", "10ms"], {
      terminal: fakeTerminal().terminal,
      interrupted: abort.signal,
      printed: (text) => {
        if (text.split("\u001b[H").length > 2) abort.abort();
      },
    });
    expect(out.startsWith("\u001b[H")).toBe(true);
    expect(JSON.parse((await muster(["top", "--json"])).out).replicas).toHaveLength(3);
  });
});

test("exec reports an invalid container name, and not an unreachable agent", async () => {
  const { code, errors } = await muster(["exec", "web", "-c", "My_db", "--", "true"]);
  expect(errors).toContain('container: expected a DNS label, found "My_db"');
  expect(code).toBe(1);
});
