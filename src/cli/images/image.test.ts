import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatSize } from "./image-format.ts";
import { runAgainst } from "../testing/cli-harness.ts";
import { runCli } from "../run-cli.ts";

const images = ["web:1", "db:2", "old:3", "a:1", "registry.example/team/web:1"];
let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode({ images });
});
afterEach(() => node.close());

interface Ran {
  readonly code: number;
  readonly out: string;
  readonly errors: string;
}

async function image(args: readonly string[], isTerminal = false): Promise<Ran> {
  let out = "";
  let errors = "";
  const text = (data: string | Uint8Array) =>
    typeof data === "string" ? data : Buffer.from(data).toString();
  const terminal = {
    size: () => ({ columns: 40, rows: 24 }),
    raw: () => () => {},
    onResize: () => () => {},
  };
  const context: CliContext = {
    env: { MUSTER_SOCKET: node.socketPath },
    exitCode: 0,
    console: {
      write: async (data) => void (out += text(data)),
      writeError: async (data) => void (errors += text(data)),
      input: async function* () {},
      interrupted: new AbortController().signal,
      terminal: isTerminal ? terminal : undefined,
    },
  };
  const code = await runCli(["image", ...args], context);
  return { code, out, errors };
}

describe("muster image", () => {
  test("pull fetches the latest image and prints it", async () => {
    const pulling = spyOn(node.agent.images, "pull");
    const { code, out, errors } = await image(["pull", "web:1"]);
    expect({ code, errors }).toEqual({ code: 0, errors: "" });
    expect(out).toMatch(/^web:1  [0-9a-f]{12}  \d+ B\n$/);
    expect(pulling.mock.calls).toEqual([["web:1", { pull: "always" }]]);
    expect(JSON.parse((await image(["pull", "web:1", "--json"])).out)).toMatchObject({ reference: "web:1" });
  });

  test("on a terminal, the progress line fits the width and is cleared at the end", async () => {
    const { out, errors } = await image(["pull", "registry.example/team/web:1"], true);
    const lines = errors.split("\r").filter((line) => line !== "");
    expect(lines.length).toBeGreaterThan(1);
    expect(lines[0]).toContain("pulling registry.example/team/web:1: 10");
    expect(lines.at(-1)).toBe("\u001b[K");
    for (const line of lines) expect(Bun.stringWidth(line)).toBeLessThan(40);
    expect(out).toStartWith("registry.example/team/web:1");
  });

  test("a failed pull is reported once, as text or as JSON", async () => {
    const { code, out, errors } = await image(["pull", "missing:1"]);
    expect({ code, out }).toEqual({ code: 1, out: "" });
    expect(errors).toBe(
      "muster: there is no image missing:1\nnext: check the name and the tag; if you built the image yourself, load it: docker save missing:1 | muster image load -\n",
    );
    expect(JSON.parse((await image(["pull", "missing:1", "--json"])).errors).problem.code).toBe("not-found");
  });

  test("ls, inspect, rm and prune list, show and remove images", async () => {
    for (const reference of ["db:2", "old:3"]) await image(["pull", reference]);
    await runAgainst(node.socketPath, ["run", "web:1", "--wait"]);
    const table = (await image(["ls"])).out.split("\n");
    expect(table[0]).toMatch(/^IMAGE +DIGEST +SIZE +PULLED +STATUS$/);
    expect(table.slice(1, 4).map((line) => line.split(" ")[0])).toEqual(["db:2", "old:3", "web:1"]);
    const details = (await image(["inspect", "web:1"])).out;
    for (const part of ["platform:", "memory/any", '"/web:1"']) expect(details).toContain(part);
    const used = await image(["rm", "web:1"]);
    expect([used.code, used.out]).toEqual([1, ""]);
    expect(used.errors).toStartWith("muster: the image web:1 is in use\n");
    const some = await image(["rm", "nothing:1", "old:3"]);
    expect([some.code, some.out]).toEqual([1, expect.stringMatching(/^removed old:3\n\d+ B freed\n$/)]);
    expect(some.errors).toContain("nothing:1 is not on this node");
    expect((await image(["prune"])).out).toBe("0 B freed\n");
    expect((await image(["prune", "--all"])).out).toMatch(/^removed db:2\n\d+ B freed\n$/);
    expect(JSON.parse((await image(["ls", "--json"])).out)).toHaveLength(1);
    expect((await image(["inspect", "gone:1"])).code).toBe(1);
  });

  test("the API also rejects malformed requests", async () => {
    const ask = (path: string, init: RequestInit) =>
      fetch(`http://muster${path}`, { unix: node.socketPath, ...init });
    const bad = { method: "POST", body: JSON.stringify({ reference: "a", pull: "sometimes" }) };
    expect((await ask("/v1/images/pull", bad)).status).toBe(400);
    expect((await ask("/v1/images?name=a", { method: "DELETE" })).status).toBe(400);
    expect((await ask("/v1/images?x=1", {})).status).toBe(400);
    expect((await image(["rm"])).code).toBe(2);
  });
});

test("formatSize uses decimal units", () => {
  expect([0, 999, 1000, 1234, 99_400, 99_960, 999_600, 3_210_000_000].map(formatSize)).toEqual([
    "0 B",
    "999 B",
    "1.0 kB",
    "1.2 kB",
    "99.4 kB",
    "100 kB",
    "1.0 MB",
    "3.2 GB",
  ]);
});

describe("archives", () => {
  test("load passes an absolute path, and spools standard input to a temporary file", async () => {
    await image(["pull", "a:1"]);
    const path = join(node.directory, "some.tar");
    await image(["save", "a:1", "-o", path]);
    const loading = spyOn(node.agent.images, "load");
    expect((await image(["load", relative(process.cwd(), path)])).out).toStartWith("a:1  ");
    expect(loading.mock.lastCall?.[0]).toBe(path);
    const words = ["image", "load", "-", "--name", "piped:1", "--json"];
    const piped = await runAgainst(node.socketPath, words, readFileSync(path, "utf8"));
    expect(JSON.parse(piped.out)).toMatchObject([{ reference: "piped:1" }]);
    expect(existsSync(loading.mock.lastCall?.[0] ?? "/")).toBe(false);
  });

  test("save writes the complete file or nothing", async () => {
    await image(["pull", "a:1"]);
    const { out } = await image(["save", "a:1"]);
    expect(out).toContain("a:1");
    expect((await image(["save", "a:1"], true)).code).toBe(2);
    const path = join(node.directory, "saved.tar");
    expect((await image(["save", "a:1", "-o", path])).out).toBe(`${path}: ${out.length} B\n`);
    expect(readFileSync(path, "utf8")).toBe(out);
    const saving = spyOn(node.agent.images, "save").mockImplementation(async function* () {
      // Large enough that the response has started when the error occurs.
      yield Buffer.alloc(4_000_000);
      throw new Error("the disk is broken");
    });
    const half = join(node.directory, "half.tar");
    expect((await image(["save", "a:1", "-o", half])).code).not.toBe(0);
    expect(existsSync(half)).toBe(false);
    const again = await image(["save", "a:1", "-o", path]);
    expect(again.errors).toContain(`${path} could not be written`);
    expect(readFileSync(path, "utf8")).toBe(out);
    expect(readdirSync(node.directory).filter((name) => name.includes("saved"))).toEqual(["saved.tar"]);
    saving.mockRestore();
    expect((await image(["save", "gone:1"])).errors).toContain("not on this node");
  });

  test("save writes directly into a named pipe and leaves the pipe in place", async () => {
    await image(["pull", "a:1"]);
    const pipe = join(node.directory, "pipe");
    expect(Bun.spawnSync(["mkfifo", pipe]).exitCode).toBe(0);
    const reader = Bun.spawn(["cat", pipe], { stdout: "pipe" });
    expect((await image(["save", "a:1", "-o", pipe])).code).toBe(0);
    expect(await reader.stdout.text()).toBe((await image(["save", "a:1"])).out);
    expect(existsSync(pipe)).toBe(true);
  });

  test("push uses the image's own name or the given destination", async () => {
    await image(["pull", "a:1"]);
    expect((await image(["push", "a:1"])).out).toStartWith("a:1  ");
    expect((await image(["push", "a:1", "b.example/a:2"])).out).toStartWith("b.example/a:2  ");
    expect((await image(["push", "gone:1"])).code).toBe(1);
  });

  test("the API rejects a relative path", async () => {
    const init = { method: "POST", body: JSON.stringify({ path: "some.tar" }) };
    const { status } = await fetch("http://muster/v1/images/load", { unix: node.socketPath, ...init });
    expect(status).toBe(400);
  });
});

describe("loaded images", () => {
  async function load(build: number, ...flags: readonly string[]): Promise<Ran> {
    const path = join(node.directory, "build.tar");
    await image(["pull", "a:1"]);
    const { out } = await image(["save", "a:1"]);
    await Bun.write(path, out.replace(/"env":\[[^\]]*\]/, `"env":["BUILD=${build}"]`));
    return image(["load", path, "--name", "web:1", ...flags]);
  }

  test("prune keeps a loaded image, and rm removes it", async () => {
    expect((await load(1)).out).toMatch(/ on \S+\n$/);
    await image(["prune", "--all"]);
    expect((await image(["ls"])).out).toMatch(/web:1 .* unused\n\nLOADED IMAGE .*\nweb:1 /);
    expect((await image(["rm", "web:1"])).out).toStartWith("removed web:1\n");
    expect((await image(["ls"])).out).not.toContain("web:1");
  });

  test("--local and a later pull leave no image loaded for the fleet", async () => {
    const loaded = async (): Promise<unknown> => JSON.parse((await image(["ls", "--loaded", "--json"])).out);
    expect((await load(1, "--local")).out).toEndWith(" only\n");
    expect(await loaded()).toEqual([]);
    await load(1);
    expect(await loaded()).toMatchObject([{ reference: "web:1" }]);
    expect((await image(["pull", "web:1"])).errors).toContain("now means the registry's image");
    expect(await loaded()).toEqual([]);
  });

  test.each(["missing", "never"])(
    "with pull: %s, each new version reports and pins the newest build",
    async (pull) => {
      const muster = async (command: string, more = ""): Promise<string> => {
        const manifest = `name: web\nimage: web:1\npull: ${pull}\n${more}`;
        const { out, errors } = await runAgainst(node.socketPath, command.split(" "), manifest);
        return out + errors;
      };
      await load(1);
      await muster("apply -f -");
      const commands = [
        ["apply -f - --pull always"],
        ["restart web"],
        ["apply -f -", "env: {A: b}"],
      ] as const;
      for (const [at, [command, more]] of commands.entries()) {
        const [, digest = "no digest"] = (await load(at + 2)).out.split("  ");
        expect(await muster("plan -f -")).toContain("use muster restart");
        expect(await muster("apply -f -")).toContain("unchanged");
        node.world.registry.isReachable = false;
        expect(await muster(command, more)).toContain(`now points to ${digest}`);
        node.world.registry.isReachable = true;
        expect(await muster("inspect web")).toContain(digest);
      }
    },
  );
});
