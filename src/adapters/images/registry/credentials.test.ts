/**
 * Tests credential lookup: registry spellings in Docker's config.json, and credential helpers run from a
 * service.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";
import type { FoundLogin } from "./credential-helper.ts";
import { DockerCredentials } from "./credentials.ts";

const { signal } = new AbortController();
const { PATH, HOME } = process.env;
let directory: string;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "muster-credentials-"));
});
afterEach(async () => {
  process.env["PATH"] = PATH;
  if (HOME !== undefined) process.env["HOME"] = HOME;
  await rm(directory, { recursive: true });
});

async function find(config: object, registry: string): Promise<FoundLogin> {
  const path = join(directory, "config.json");
  await writeFile(path, JSON.stringify(config));
  return new DockerCredentials({ log: { warn: () => {} } }, path).loginFor(registry, signal);
}

const entry = (user: string) => ({ auth: btoa(`${user}:secret`) });
const login = (user: string): FoundLogin => ({ login: { kind: "password", user, password: "secret" } });

test.each([
  ["reg.example:5000", "reg.example:5000"],
  ["https://reg.example/v1/", "reg.example"],
  ["http://reg.example/v2/", "reg.example"],
  ["Reg.Example", "reg.example"],
  ["https://index.docker.io/v1/", "docker.io"],
  ["docker.io", "docker.io"],
])("a login stored as %s is used for %s", async (key, registry) => {
  expect(await find({ auths: { "other.example": entry("nobody"), [key]: entry("joe") } }, registry)).toEqual(
    login("joe"),
  );
  expect(await find({ auths: { [key]: entry("joe") } }, "reg.example:5001")).toEqual({});
});

test("an exact host match wins among several logins for one host", async () => {
  const auths = { "https://reg.example/v1/": entry("old"), "reg.example": entry("joe") };
  expect(await find({ auths }, "reg.example")).toEqual(login("joe"));
});

async function writeHelper(script: string): Promise<void> {
  await writeFile(join(directory, "docker-credential-own"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  process.env["PATH"] = `${directory}:${PATH}`;
}

test("a helper gets HOME even if the agent has none", async () => {
  await writeHelper(`printf '{"Username": "%s", "Secret": "secret"}' "$HOME"`);
  delete process.env["HOME"];
  expect(await find({ credsStore: "own" }, "reg.example")).toEqual(login(homedir()));
});

test("a helper's error on stderr is reported", async () => {
  await writeHelper("echo 'gpg: no secret key' >&2; exit 2");
  expect((await find({ credsStore: "own" }, "reg.example")).problem).toEndWith("failed: gpg: no secret key");
});
