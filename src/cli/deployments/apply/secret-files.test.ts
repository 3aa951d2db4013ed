/** Tests that the content of secret files reaches the containers and appears in no output. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { defined } from "../../../model/assert.ts";
import { MusterClient } from "../../../client/muster-client.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const place = "/run/secrets/password";
const manifest = (content: string, more = ""): string =>
  `name: db\nimage: web\nfiles: [{path: ${place}, secret: true${content === "" ? "" : `, content: "${content}"`}}]\n${more}`;

/** Returns the content of the secret file in the deployment's newest container. */
function inside(name = "db"): string | undefined {
  const specs = node.world.nodes.flatMap(({ machine }) => machine.all()).map(({ spec }) => spec);
  const own = specs.findLast(({ hostname }) => hostname.replace(/-\d+$/, "") === name);
  return own?.files?.find(({ path }) => path === place)?.content;
}

test("the content reaches the container, and no output, diff or event shows it", async () => {
  await node.muster("apply -f - --wait", manifest("hunter2"));
  expect(inside()).toBe("hunter2");
  const reported = [
    await node.muster("inspect db"),
    await node.muster("inspect db --json"),
    await node.muster("inspect db --manifest"),
    await node.muster("ps --json"),
    await node.muster("promises --json"),
    await node.muster("plan -f - --values", manifest("hunter3")),
    await node.muster("plan -f - --values --json", manifest("hunter3")),
    await node.muster("apply -f - --manifest --json", manifest("hunter2")),
    await node.muster("apply -f - --manifest", manifest("hunter2")),
    await node.muster("apply -f - --json", manifest("hunter3", "env: {A: b}\n")),
    await node.muster("events db"),
  ];
  for (const { out, errors } of reported) {
    expect(out).not.toBe("");
    expect(out + errors).not.toMatch(/hunter/);
  }
  const [plan] = reported.slice(5);
  expect(plan?.out).toContain(`  files["${place}"].content: changes\n`);
});

test("applying the same content changes nothing, and different content replaces the replica", async () => {
  await node.muster("apply -f - --wait", manifest("hunter2"));
  expect((await node.muster("apply -f -", manifest("hunter2"))).out).toContain("unchanged");
  expect((await node.muster("plan -f -", manifest("hunter2"))).code).toBe(0);
  expect((await node.muster("apply -f - --wait", manifest("hunter3"))).out).toContain("running");
  expect(inside()).toBe("hunter3");
});

test("an exported manifest can be applied unchanged, without the content, or under another name", async () => {
  await node.muster("apply -f - --wait", manifest("hunter2"));
  const written = (await node.muster("inspect db --manifest")).out;
  expect(written).toMatch(/content: muster-sealed:/);
  const without = written.replace(/^.*content: .*\n/m, "");
  expect(without).toContain("secret: true");
  for (const same of [written, without, manifest("")]) {
    expect((await node.muster("plan -f -", same)).out).toContain("db: unchanged");
    expect((await node.muster("apply -f -", same)).out).toContain("db: unchanged");
  }
  await node.muster("apply -f - --wait", written.replace("name: db", "name: copy"));
  expect(inside("copy")).toBe("hunter2");
  // The ciphertext differs per deployment, so it does not reveal that both have the same password.
  const copy = (await node.muster("inspect copy --manifest")).out;
  expect(/content: .*/.exec(copy)?.[0]).not.toBe(/content: .*/.exec(written)?.[0]);
  expect(
    (await node.muster("apply -f -", manifest("hunter2").replace("name: db", "name: copy"))).out,
  ).toContain("unchanged");
});

test("apply rejects a secret file with no content to keep, or with content sealed by another fleet", async () => {
  const fresh = await node.muster("apply -f -", manifest(""));
  expect([fresh.code, fresh.errors]).toEqual([
    1,
    `muster: the secret file ${place} has no content in the manifest, and default/db has no stored copy; nothing was changed\n` +
      "next: provide the file's content once, either in the manifest or through the Compose file that it came from\n",
  ]);
  const foreign = await node.muster("apply -f -", manifest(`muster-sealed:${"a".repeat(128)}`));
  expect([foreign.code, foreign.errors]).toEqual([
    1,
    expect.stringContaining("encrypted with another fleet's key"),
  ]);
  const open = manifest(`muster-sealed:${"a".repeat(128)}`).replace("secret: true, ", "");
  expect((await node.muster("apply -f -", open)).errors).toContain("only secret files are decrypted");
  expect(await node.muster("ps --json")).toMatchObject({ out: "[]\n" });
});

test("a syntax error in a file never puts the content into a message", async () => {
  for (const content of [
    "*hunter",
    "|9hunter",
    "@hunter",
    '"hunter',
    "{a: hunter}",
    "!x hunter",
    "a: hunter: b",
  ]) {
    const text = `name: db\nimage: web\nfiles:\n  - path: ${place}\n    secret: true\n    content: ${content}\n`;
    const { code, errors } = await node.muster("apply -f -", text);
    expect([content, code]).toEqual([content, 1]);
    expect(errors).not.toContain("hunter");
  }
  const socket = { unix: node.socketPath, method: "PUT", body: "{a: hunter2}" };
  const response = await fetch("http://muster/v1/deployments/default/db", socket);
  expect([response.status, (await response.text()).includes("hunter")]).toEqual([400, false]);
});

test("a plain file that is marked secret keeps its content", async () => {
  await node.muster("apply -f - --wait", manifest("hunter2").replace("secret: true, ", ""));
  const { out } = await node.muster("plan -f - --values", manifest(""));
  expect(out).toContain(`  files["${place}"].content: changes\n`);
  expect(out).not.toContain("hunter2");
  await node.muster("apply -f - --wait", manifest(""));
  expect(inside()).toBe("hunter2");
  expect((await node.muster("inspect db --json")).out).not.toContain("hunter2");
});

test("a write without content keeps the latest content, even with concurrent writes", async () => {
  await node.muster("apply -f - --wait", manifest("first"));
  for (let round = 0; round < 8; round += 1) {
    const writes = [manifest(`round ${round}`), manifest("", `env: {ROUND: "${round}"}\n`)];
    const ran = await Promise.all(writes.map((text) => node.muster("apply -f -", text)));
    expect(ran.map(({ code }) => code)).toEqual([0, 0]);
    expect((await node.muster("plan -f -", manifest(`round ${round}`))).out).not.toContain("content");
  }
});

test("a write with If-Match keeps the content of that version, or is rejected", async () => {
  await node.muster("apply -f -", manifest("first"));
  const client = new MusterClient(node.socketPath);
  const basis = await client.inspect({ namespace: "default", name: "db" });
  const [container] = basis.spec.template.containers;
  const { content: _content, ...file } = defined(container?.files[0], "the file");
  const template = {
    ...basis.spec.template,
    containers: [{ ...defined(container, "a container"), files: [file], env: { A: "b" } }],
  };
  await node.muster("apply -f -", manifest("second"));
  const late = client.declare({ ...basis.spec, template }, { createOnly: false, basis });
  expect(await late.catch((error: unknown) => String(error))).toContain("was changed in the meantime");
  const now = await client.inspect({ namespace: "default", name: "db" });
  await client.declare({ ...basis.spec, template }, { createOnly: false, basis: now });
  expect((await node.muster("plan -f -", manifest("second", "env: {A: b}\n"))).code).toBe(0);
});

test("run --secret reads a file like --file, and the manifest omits the content", async () => {
  const path = `${node.directory}/password`;
  await Bun.write(path, "hunter2\n");
  await node.muster(`run web --name db --secret ${path}:${place}:400 --wait`);
  expect(inside()).toBe("hunter2\n");
  expect((await node.muster(`run web --secret ${path}:${place} --manifest`)).out).toBe(
    `name: web\nimage: web\nfiles:\n  - path: ${place}\n    secret: true\n`,
  );
});
