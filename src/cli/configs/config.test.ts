/** Tests of `muster secret` and `muster config` against an in-memory node. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "valibot";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import type { Console } from "../terminal/console.ts";
import { readContent } from "./read-content.ts";
import { userAt } from "../../../test/callers.ts";
import { bytesOfContent } from "../../model/container/file-content.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { specSchema } from "../../server/requests/spec-body.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const web = "name: web\nimage: web\nenv: {PW: {from: pw}}\nfiles: [{path: /pw, from: pw}]\n";

async function out(text: string, input?: string): Promise<string> {
  const ran = await node.muster(text, input);
  expect(ran.code, ran.errors).toBe(0);
  return ran.out;
}

function containers(name: string) {
  const all = node.world.nodes.flatMap(({ machine }) => machine.all());
  return all.filter(({ spec, status }) => spec.hostname.startsWith(`${name}-`) && status.phase === "running");
}

test("a secret reaches the container's variable and file, and appears in no output", async () => {
  expect(await out("secret set pw", "\ufeffhunter2\r\n")).toBe("secret default/pw: version 1\n");
  expect(await out("secret set pw", "hunter2")).toBe("secret default/pw: unchanged, version 1\n");
  await out("apply -f - --wait", web);
  expect(await out("secret set pw --wait", "hunter3\n")).toContain("default/web: runs with version 2");
  expect(containers("web").map(({ spec }) => [spec.env.at(-1), spec.files])).toEqual([
    ["PW=hunter3", [{ path: "/pw", mode: 0o644, content: "hunter3", secret: true }]],
  ]);
  const manifest = await out("inspect web --manifest");
  expect(manifest).toMatch(/PW:\s+\{? ?from: pw/);
  for (const same of [web, manifest]) {
    expect(await out("plan -f -", same)).toContain("unchanged");
    expect(await out("apply -f -", same)).toContain("unchanged");
  }
  expect(await out("events web")).toContain("secret pw version 2");
  expect(await out("rollout history web")).toMatch(/secret pw version 1[^]*secret pw version 2/);
  for (const text of ["inspect web", "ps", "secret ls", "secret history pw", "events web", "promises"])
    expect(await out(`${text} --json`)).not.toContain("hunter");
  expect((await node.muster("config get pw")).errors).toContain("default/pw is a secret");
  expect((await node.muster("secret rm pw")).errors).toContain("is used by web");
  await out("delete web --yes --wait");
  await out("secret rm pw");
  expect(await out("secret ls --json")).toMatch(/^\[\]/);
});

test("a reference to a missing secret is rejected before anything changes", async () => {
  for (const command of ["plan", "apply"]) {
    const { code, errors } = await node.muster(`${command} -f -`, `name: first\nimage: web\n---\n${web}`);
    expect([code === 0, errors]).toEqual([false, expect.stringContaining("muster secret set pw -n default")]);
  }
  expect(await out("ps --json")).not.toContain("first");
});

test("a rolled-back secret update stays rolled back until the value is set again", async () => {
  await out("secret set pw", "one");
  await out("apply -f - --wait", web);
  await out("secret set pw --wait", "two");
  await out("rollout undo web --wait");
  expect(await out("apply -f - --wait", web)).toContain("unchanged");
  for (const text of ["ps", "inspect web", "secret ls"])
    expect(await out(text)).toContain("version 2 was undone");
  expect((await node.muster("secret set pw --wait", "two")).errors).toContain("stays on secret pw version 1");
  await out("secret set pw --again --wait", "two");
  expect(containers("web").map(({ spec }) => spec.env.at(-1))).toEqual(["PW=two"]);
});

test("undo restores the running value, even after several declined versions", async () => {
  await out("secret set pw", "good");
  await out("apply -f - --wait", web);
  for (const value of ["bad", "worse"]) {
    await out("secret set pw --wait", value);
    await out("rollout undo web --wait");
  }
  expect(await out("secret undo pw --wait")).toBe("secret default/pw: version 4\n");
  expect(await out("secret history pw")).toContain("the content of version 1");
  expect(await out("secret ls")).not.toContain("stays on");
});

test("undo skips versions whose content equals the newest", async () => {
  for (const value of ["one", "two", "two"]) await out("config set conf --again", value);
  await out("config undo conf");
  expect(await out("config get conf")).toBe("one");
});

test("ten versions are kept, and undo creates a new version", async () => {
  for (let version = 1; version <= 12; version++) await out("config set App_1.conf", `v${version}\n`);
  expect(JSON.parse(await out("config history App_1.conf --json"))).toHaveLength(10);
  expect(await out("config undo App_1.conf")).toContain("version 13");
  expect(await out("config get App_1.conf")).toBe("v11\n");
  expect(await out("config get App_1.conf --at 12")).toBe("v12\n");
  expect((await node.muster("config undo App_1.conf --to 2")).errors).toContain("has no version 2");
});

test("run flags and external Compose secrets can reference configs and secrets", async () => {
  await out("config set level", "debug\n");
  await out(
    "run --name web --wait -e A=b --env-from LEVEL=level --file-from level:/level:0400,reload=hup web",
  );
  expect(containers("web")[0]?.spec).toMatchObject({
    env: expect.arrayContaining(["A=b", "LEVEL=debug"]),
    files: [{ path: "/level", mode: 0o400, content: "debug\n" }],
  });
  const compose =
    "name: shop\nservices: {a: {image: web, secrets: [k]}}\nsecrets: {k: {external: true, name: db_pw}}\n";
  expect(await out("manifest -f -", compose)).toMatch(/path: \/run\/secrets\/k,?\s+from: db_pw/);
});

test("a new version does not rerun a finished job, and the next run uses it", async () => {
  await out("secret set pw", "one");
  const job = "name: migrate\nimage: job\njob: {}\nenv: {PW: {from: pw}}\n";
  await out("apply -f - --wait", job);
  expect(await out("secret set pw --wait", "two")).toContain("uses it from its next run");
  expect(await out("apply -f - --wait", job)).toContain("unchanged");
  expect(JSON.parse(await out("runs migrate --json")).runs).toHaveLength(1);
  const { machine } = node.world.node(1);
  const ended: unknown[] = [];
  machine.watch(({ id }) => ended.push(machine.get(id)?.spec.env.find((line) => line.startsWith("PW="))));
  await out("runs begin migrate --wait");
  expect(ended).toEqual(["PW=two"]);
});

test.each([
  ["secret set pw", "", "is empty"],
  ["secret set pw", " \n\n", "has only white space"],
  [
    "apply -f -",
    "name: a\nimage: web\nfiles: [{path: /a, content: a*b=, binary: true}]",
    "is not valid base64",
  ],
  ["secret set pw", "x".repeat(95 * 1024 + 1), "larger than 95 KiB"],
  ["secret set pw hunter2", "", "the second argument is a file"],
  ["secret set pw=hunter2", "x", "expected a name"],
  [
    "apply -f -",
    "name: a\nimage: web\nfiles: [{path: /a, content: x, reload: HUP}]",
    "only a file that comes from a config or secret",
  ],
  ["apply -f -", "name: a\nimage: web\nenv: {A: {form: pw}}", "{from: NAME}"],
])("%s is refused, case %#", async (text, input, why) => {
  const { errors } = await node.muster(text, input);
  expect(errors).toContain(why);
  expect(errors).not.toContain("hunter2");
});

test("two values set while updates are paused roll out as one update", async () => {
  for (const name of ["a", "b"]) await out(`secret set ${name}`, "old");
  await out("apply -f - --wait", "name: web\nimage: web\nenv: {A: {from: a}, B: {from: b}}");
  await out("rollout pause web");
  for (const name of ["a", "b"]) await out(`secret set ${name}`, "new");
  expect(containers("web").map(({ spec }) => spec.env.slice(-2))).toEqual([["A=old", "B=old"]]);
  await out("rollout resume web --wait");
  expect(containers("web").map(({ spec }) => spec.env.slice(-2))).toEqual([["A=new", "B=new"]]);
});

test("the backup schema keeps the copies of secrets, and copies in a declaration are ignored", async () => {
  await out("secret set pw", "hunter2");
  await out("apply -f - --wait", web);
  const client = new MusterClient(node.socketPath);
  const { spec } = await client.inspect({ namespace: "default", name: "web" });
  expect(parse(specSchema, spec).template.configs).toMatchObject([{ name: "pw", version: 1, secret: true }]);
  expect((await client.declare(spec, { createOnly: false })).changed).toBe(false);
  const elsewhere = client.declare({ ...spec, namespace: "shop" }, { createOnly: false });
  expect(await elsewhere.catch(String)).toContain("the namespace shop has no such secret");
});

test("an editor can set values in their namespace, except those that operator-only deployments use", async () => {
  const editor = userAt(node, { name: "bob", role: "editor", namespaces: ["default"] });
  const viewer = userAt(node, { name: "ann", role: "viewer" });
  expect((await editor.muster("config set conf", "plain-one")).code).toBe(0);
  expect(await out("config history conf")).toContain("bob");
  await out("apply -f - --wait", "name: web\nimage: web\nprivileged: true\nenv: {C: {from: conf}}");
  expect((await editor.muster("config set conf", "two")).errors).toContain("default/web uses the config");
  expect((await editor.muster("secret set shop/pw", "x")).errors).toContain(
    "no access to the namespace shop",
  );
  const direct = editor.client.stores.put(
    { namespace: "default", name: "config" },
    "conf@2",
    Buffer.from("x"),
    {},
  );
  expect(await direct.catch(String)).toContain("requires the operator role");
  expect((await viewer.muster("config get conf")).errors).toContain("requires the editor role");
  const seen = (await viewer.muster("inspect web --json")).out;
  expect([seen.includes('"configs"'), seen.includes("plain-one")]).toEqual([true, false]);
  expect(await out("config get conf")).toBe("plain-one");
  await Promise.all([editor.close(), viewer.close()]);
});

test("a secret of the maximum size reaches the container", async () => {
  await out("secret set pw", "x".repeat(95 * 1024));
  await out("apply -f - --wait", "name: web\nimage: web\nfiles: [{path: /pw, from: pw}]");
  expect(containers("web")[0]?.spec.files?.[0]?.content).toHaveLength(95 * 1024);
});

/**
 * Types the pieces on a fake terminal with a short delay between them. The terminal stays open afterwards.
 */
function typed(pieces: readonly string[], modes: string[] = []): Promise<string | Uint8Array> {
  const console: Console = {
    write: async () => {},
    writeError: async (text) => void modes.push(String(text)),
    async *input() {
      for (const keys of pieces) {
        await Bun.sleep(1);
        yield Buffer.from(keys);
      }
      await new Promise(() => {});
    },
    interrupted: new AbortController().signal,
    terminal: {
      size: () => ({ columns: 80, rows: 24 }),
      raw: () => (modes.push("raw"), () => void modes.push("cooked")),
      onResize: () => () => {},
    },
  };
  return readContent(console, { kind: "secret", name: "pw", file: undefined, isExact: false });
}

test("on a terminal, the value is prompted for without echo", async () => {
  const modes: string[] = [];
  expect(await typed(["hunx", "\x7fterä", "2\r"], modes)).toBe("hunterä2");
  expect(modes).toEqual(["raw", "value of pw (not shown): ", "cooked", "\n"]);
});

test("a private key that is pasted in several chunks is read completely", async () => {
  expect(await typed(["BEGIN\rab", "cd\r", "\nEND\r"])).toBe("BEGIN\nabcd\nEND\n");
});

test.each(["\x17", "\x1a", "\x01", "\x1b[D"])(
  "the control key %j is rejected in a typed value",
  async (key) => {
    expect(await typed([`wrong${key}right\r`]).catch(String)).toContain("only Backspace and Ctrl-U");
  },
);

/** Content of the maximum size that contains every byte value. */
const keystore = Buffer.from(Array.from({ length: 95 * 1024 }, (_, at) => 255 - (at % 256)));

function fileWith(name: string, content: string | Uint8Array): string {
  const path = join(node.directory, name);
  writeFileSync(path, content);
  return path;
}

const bytesIn = (name: string): readonly Uint8Array[] =>
  containers(name).flatMap(({ spec }) => (spec.files ?? []).map(bytesOfContent));

test.each(["secret", "config"])(
  "a binary %s reaches a file byte for byte, and is rejected for a variable",
  async (kind) => {
    const set = `${kind} set store ${fileWith("store", keystore)}`;
    expect((await node.muster(set)).errors).toContain("every byte is kept");
    expect(await out(set)).toContain("unchanged");
    await out("run --name web --wait --file-from store:/store web");
    expect(bytesIn("web")).toEqual([keystore]);
    await out(`${kind} set store --wait`, "text");
    await out(`${kind} undo store --wait`);
    expect(bytesIn("web")).toEqual([keystore]);
    expect((await node.muster("run --name env --env-from A=store web")).errors).toContain(
      "cannot hold binary",
    );
    await out(`${kind} set store`, "text");
    await out("run --name env --env-from A=store web");
    expect((await node.muster(set)).errors).toContain("default/env uses store in the variable A");
  },
);

test("a binary config replaces a text config that equals its base64 encoding", async () => {
  await out("config set a", "AAAA");
  await out("run --name web --wait --file-from a:/a web");
  await out("config set a --wait", "\0\0\0");
  expect(bytesIn("web")).toEqual([Buffer.alloc(3)]);
  expect(await out("config get a")).toBe("\0\0\0");
});

test("binary files of Compose and of run reach the container, and a manifest keeps them", async () => {
  const store = fileWith("store", keystore.subarray(0, 3000));
  const compose = `name: default\nservices: {web: {image: web, hostname: web-0, secrets: [k]}}\nsecrets: {k: {file: ${store}}}\n`;
  const path = fileWith("compose.yaml", compose);
  await out(`apply -f ${path} --wait`);
  expect(bytesIn("web")).toEqual([keystore.subarray(0, 3000)]);
  const manifests = [await out("inspect web --manifest"), await out(`manifest -f ${path}`)];
  for (const same of [...manifests, ...manifests.map((text) => text.replace(/^ *binary: .*\n/m, ""))])
    for (const command of ["plan", "apply"])
      expect(await out(`${command} -f -`, same)).toContain("unchanged");
  await out(`run --name other --wait --file ${store}:/a --secret ${store}:/b web`);
  expect(bytesIn("other")).toEqual([...bytesIn("web"), ...bytesIn("web")]);
});

test.each([
  ["hunter2\n\n\n", "hunter2", ""],
  ["\r\nhunter2\r\n \r\n", "hunter2", ""],
  ["hunter2\r", "hunter2", ""],
  ["hunter2 \n", "hunter2 ", "white space, which is kept"],
  ["a\nb\n\n", "a\nb\n\n", ""],
])("the secret %j is stored as %j", async (input, value, note) => {
  expect((await node.muster("secret set pw", input)).errors).toContain(note);
  expect(await out("secret set pw --exact", value)).toContain("unchanged");
});

test("UTF-16 text is accepted as a secret only with --exact", async () => {
  const path = fileWith("pw", Buffer.from("\ufeffhunter2\r\n", "utf16le"));
  expect((await node.muster(`secret set pw ${path}`)).errors).toContain("is UTF-16 text");
  await out(`secret set pw ${path} --exact`);
});

test("an env file is parsed the same with any line ending or encoding", async () => {
  for (const content of ["A=1\rB=2\r", "A=1\r\nB=2", Buffer.from("\ufeffA=1\r\nB=2\r\n", "utf16le")]) {
    const manifest = await out(`run --manifest --json --env-file ${fileWith("env", content)} web`);
    expect(JSON.parse(manifest).env).toEqual({ A: "1", B: "2" });
  }
});

test("a deeply nested body is rejected with the reason, and brackets inside a string do not count", async () => {
  const body = `{"name": "a", "content": ${"[".repeat(100_000)}${"]".repeat(100_000)}}`;
  const response = await fetch("http://muster/v1/configs/default", {
    method: "PUT",
    body,
    unix: node.socketPath,
    headers: { "content-type": "application/json" },
  });
  expect(await response.json()).toMatchObject({
    problem: { message: "the body is nested more than 128 levels deep" },
  });
  await out("config set a", `\\"${"[".repeat(200)}`);
});

test("a note lists the env file variables whose values keep quotes, a comment or a trailing space", async () => {
  const path = fileWith("env", 'A="one"\nB=two # why\nC=three \nD=a#b c\n');
  expect((await node.muster(`run --manifest --env-file ${path} web`)).errors).toEndWith(": A, B, C\n");
});
