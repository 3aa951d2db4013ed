/** Tests of `secret set --env-file`, `x-muster-secrets` and piped env files against an in-memory node. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { ConfigsClient } from "../../client/configs-client.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { runAgainst } from "../testing/cli-harness.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

function put(name: string, text: string): string {
  writeFileSync(join(node.directory, name), text);
  return join(node.directory, name);
}

function fifo(name: string): string {
  const path = join(node.directory, name);
  expect(Bun.spawnSync(["mkfifo", path]).exitCode).toBe(0);
  return path;
}

async function said(words: string, input?: string, who: Pick<MemoryNode, "muster"> = node): Promise<string> {
  const { code, out, errors } = await who.muster(words, input);
  // `plan` exits with 5 if it finds changes.
  expect(words.startsWith("plan") ? [0, 5] : [0], errors).toContain(code);
  return out + errors;
}

function webVariables(): Readonly<Record<string, string>> {
  const all = node.world.nodes.flatMap(({ machine }) => machine.all());
  const web = all.find(({ spec, status }) => spec.hostname === "web" && status.phase === "running");
  return Object.fromEntries((web?.spec.env ?? []).map((line) => line.split(/=(.*)/s, 2)));
}

const dotEnv = [
  "\ufeff# Production",
  "COMPOSE_PROJECT_NAME=shop",
  "PORT=8080 # public",
  "EMPTY=",
  "BASE=MARKER",
  `export DB_PASSWORD="\${BASE}\\$x$$(PORT)\\"'"`,
  "KEY='MARKER",
  "$$ ${BASE}'",
  "URL=postgres://app:${DB_PASSWORD}@db/$$(PORT)",
  "",
].join("\r\n");
const password = `MARKER$x$(PORT)"'`;

const compose = `x-muster-secrets: [BASE, DB_PASSWORD, KEY, EMPTY]
services:
  web:
    image: web
    env_file: .env
    environment:
      BOTH: $$\${KEY}$$$$\${EMPTY}
`;

test("an editor's variables reach the container unchanged, and appear in no output", async () => {
  const [env, file] = [put(".env", dotEnv), put("compose.yaml", compose)];
  const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  const outputs = [await said(`secret set -n shop --env-file ${env}`, "", editor)];
  expect(outputs[0]?.match(/(?<=shop\/)[\w-]+/g)).toEqual([
    "port",
    "empty",
    "base",
    "db-password",
    "key",
    "url",
  ]);
  for (const command of ["compose config", "manifest --seal", "plan --values", "apply --wait"])
    outputs.push(await said(`${command} -f ${file}`, "", editor));
  expect(outputs.at(-1)).toContain("get BASE, DB_PASSWORD, KEY from the secrets of shop");
  expect(webVariables()).toMatchObject({
    DB_PASSWORD: password,
    URL: `postgres://app:${password}@db/$(PORT)`,
    BOTH: "$MARKER\r\n$$ ${BASE}$$",
    EMPTY: "",
    PORT: "8080",
  });
  outputs.push(
    await said("secret set -n shop --env-file - --wait", "DB_PASSWORD=MARKER2\nPORT=8080\n", editor),
  );
  expect(outputs.at(-1)).toContain("shop/web: runs with version 2");
  expect(webVariables()["URL"]).toBe("postgres://app:MARKER2@db/$(PORT)");
  expect(await said(`apply -f ${file}`, "", editor)).toContain("unchanged");
  for (const words of ["inspect web", "rollout history shop", "events web", "secret ls"])
    outputs.push(await said(`${words} -n shop --json`));
  expect(outputs.join("\n")).not.toContain("MARKER");
  await editor.close();
});

test("a missing secret stops plan and apply, even if .env has the value", async () => {
  put(".env", "COMPOSE_PROJECT_NAME=shop\nPW=MARKER\n");
  const services = "services: {a: {image: web}, web: {image: web, depends_on: [a], environment: [PW]}}";
  const file = put("compose.yaml", `x-muster-secrets: [PW]\n${services}`);
  for (const command of ["plan", "apply"]) {
    const { code, errors } = await node.muster(`${command} -f ${file}`);
    expect([code === 0, errors]).toEqual([false, expect.stringContaining("muster secret set pw -n shop")]);
  }
  expect(JSON.parse(await said("ps -n shop --json"))).toEqual([]);
});

test.each([
  ["standard input is empty", ""],
  ["has no variable", "# Nothing yet.\n"],
  ["standard input:2:1", "A=1\nB='MARKER\n"],
  ["both map to the secret b-c", "A=1\nB_C=MARKER\nb_c=2\n"],
  ["B contains NUL", 'A=1\nB="MARKER\\0000"\n'],
  ["default/settings is a config", "A=1\nSETTINGS=MARKER\n"],
  ["B is larger than 95 KiB", `A=1\nB=${"MARKER".repeat(20_000)}\n`],
])("secret set --env-file changes nothing after the error: %s", async (error, input) => {
  await said("config set settings", "a");
  const { code, errors } = await node.muster("secret set --env-file -", input);
  expect([code === 0, errors.includes("MARKER"), errors]).toEqual([
    false,
    false,
    expect.stringContaining(error),
  ]);
  expect(JSON.parse(await said("secret ls --json"))).toEqual([]);
});

test("secret set --env-file waits for the store's rate limit, and counts the secrets before a failure", async () => {
  using set = spyOn(ConfigsClient.prototype, "set");
  set
    .mockRejectedValueOnce(new ProblemError({ code: "too-many-requests", message: "too fast" }))
    .mockResolvedValueOnce({ version: 1, changed: true, users: [] })
    .mockRejectedValueOnce(new ProblemError({ code: "over-quota", message: "the store is full" }));
  const { code, out, errors } = await node.muster("secret set --env-file -", "A=1\nB=2\nC=3\n");
  expect([code, out]).toEqual([1, "secret default/a: version 1\n"]);
  expect(errors).toMatch(/1 of 3 secrets are set, and the error below concerns b[^]*the store is full/);
});

test("an override file may have nothing but x-muster-secrets", async () => {
  const file = put("compose.yaml", "services: {web: {image: web, environment: [PW]}}");
  const override = put("secrets.yaml", "x-muster-secrets: [PW]");
  expect(await said(`compose config -f ${file} -f ${override}`)).toContain("from: pw");
});

test("an empty value replaces a secret only with --exact", async () => {
  await said("secret set pw", "hunter2");
  expect(await said("secret set --env-file -", "PW=\n")).toMatch(/^note: .* skipped: PW\n$/);
  expect(await said("secret set --env-file - --exact", "PW=\n")).toBe("secret default/pw: version 2\n");
});

test("secret set --env-file warns about values that may be unintended, without a part of them", async () => {
  const words = ["secret", "set", "--env-file", "-"];
  const { errors } = await runAgainst(node.socketPath, words, "A=pa$MARKER\nB=1\n_C=1\n", {
    env: { B: "MARKER" },
  });
  expect(errors).toMatch(
    /input:1:1: this line uses a variable that is not set[^]*B gets the value in the file[^]*_C is skipped/,
  );
  expect(errors).not.toContain("MARKER");
});

const tagged = 'name: shop\nservices: {web: {image: web, environment: ["A=${A}-${COMPOSE_PROJECT_NAME}"]}}';

test.each([
  "compose config -f FILE",
  "manifest -f FILE",
  "plan -f FILE",
  "apply -f FILE",
  "run --manifest",
  "secret set",
])("%s reads an env file once from a named pipe or standard input", async (command) => {
  const words = (source: string): string =>
    `${command.replace("FILE", put("compose.yaml", tagged))} -n staging --env-file ${source}${command.startsWith("run") ? " web" : ""}`;
  await said(words(put("a.env", "A=piped\n")));
  const expected = await said(words(put("a.env", "A=piped\n")));
  const pipe = fifo("pipe");
  const [fromFifo] = await Promise.all([said(words(pipe)), writeFile(pipe, "A=piped\n")]);
  expect([
    fromFifo,
    await said(words("-"), "A=piped\n"),
    await said(words("/dev/stdin"), "A=piped\n"),
  ]).toEqual([expected, expected, expected]);
  expect((await node.muster(words("-"), "\n")).errors).toContain("standard input is empty");
  expect((await node.muster(words("-"), "#".repeat(9 * 1024 * 1024))).errors).toContain("larger than 8 MiB");
});

test("a pipe is refused if two flags name it, or if a Compose file does", async () => {
  const pipe = fifo("pipe");
  const file = put("compose.yaml", "services: {web: {image: web, env_file: pipe}}");
  for (const words of [
    "apply -f - --env-file -",
    "delete -f /dev/stdin --env-file -",
    `plan -f ${pipe} --env-file ${pipe}`,
    `plan -f ${file} --env-file ${pipe} --env-file ${pipe}`,
    "run --rm -i --env-file - web",
  ])
    expect((await node.muster(words, "A=1\n")).errors, words).toContain("can be read only once");
  expect((await node.muster(`plan -f ${file} --env-file /dev/null`)).errors).toContain(
    "is not a regular file",
  );
});
