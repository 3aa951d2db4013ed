/** Tests of secrets and configs through the compiled binary, in a lab of three. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("secrets", () => {
  let fleet: Fleet;
  const set = (kind: string, name: string, value: string) =>
    fleet.withInput("n2", value, kind, "set", name, "--wait");
  const promises = async (name: string) =>
    (await fleet.inspect("n1", name)).replicas.map(({ promise }) => promise);
  const inside = (replica: string, script: string) =>
    fleet.text("n3", "exec", replica, "--", "sh", "-c", script);
  const loop = "trap 'exit 0' TERM; while :; do sleep 0.1; done";
  const apply = () => {
    const one = (name: string, script: string, more: object) =>
      JSON.stringify({
        name,
        image: fleet.image,
        replicas: 2,
        command: ["sh", "-c", `${script}; ${loop}`],
        ...more,
      });
    const manifests = [
      one("user", '[ "$PW" != wrong ] || exit 3', {
        env: { PW: { from: "pw" } },
        files: [{ path: "/pw", from: "pw" }],
      }),
      one("reader", "trap 'cat /conf /key > /seen' HUP", {
        files: ["conf", "key"].map((from) => ({ path: `/${from}`, from, reload: "SIGHUP" })),
      }),
    ];
    return fleet.withInput("n1", manifests.join("\n---\n"), "apply", "-f", "-", "--wait");
  };

  beforeAll(async () => {
    fleet = await Fleet.shared("secrets");
    await set("secret", "pw", "first\n");
    await set("secret", "key", "old key\n");
    await set("config", "conf", "a long first line\n");
    const { code, errors } = await apply();
    expect(code, errors).toBe(0);
  });
  afterAll(async () => fleet?.down());

  test("a changed password replaces the replicas that use it, and no others", async () => {
    const [users, readers] = [await promises("user"), await promises("reader")];
    const ran = await set("secret", "pw", "second\n");
    expect(ran.out, ran.errors).toContain("secrets/user: runs with version 2");
    const after = await fleet.inspect("n1", "user");
    expect(after.replicas.filter(({ promise }) => users.includes(promise))).toEqual([]);
    for (const { replica } of after.replicas)
      expect(await inside(`user/${replica}`, "echo $PW $(cat /pw)")).toContain("second second");
    expect(await promises("reader")).toEqual(readers);
    const ofRun = await fleet.text("n1", "run", "--from", "user", "--", "sh", "-c", "echo $PW $(cat /pw)");
    expect(ofRun).toContain("second second");
  });

  test("a repeated request on another machine does not restore a replaced secret", async () => {
    const put = async (machine: string, content: string): Promise<unknown> => {
      const response = await fetch("http://muster/v1/secrets/secrets", {
        unix: `${fleet.dataDirectory(machine)}/muster.sock`,
        method: "PUT",
        headers: { "idempotency-key": content },
        body: JSON.stringify({ name: "word", content }),
      });
      return response.json();
    };
    const first = await put("n1", "old");
    await put("n2", "new");
    expect(await put("n3", "old")).toEqual(first);
    expect(await put("n1", "newest")).toMatchObject({ version: 3 });
  });

  test("a password that fails is rolled back, and reapplying the same file does not roll it out again", async () => {
    const ran = await set("secret", "pw", "wrong\n");
    expect([ran.code, ran.errors]).toEqual([
      1,
      expect.stringMatching(/(exited with|most recently with code) 3/),
    ]);
    expect(ran.errors).toContain("next: set a working value");
    expect((await apply()).out).toContain("secrets/user: unchanged");
    for (const words of [["ps"], ["inspect", "user"], ["secret", "ls"]])
      expect(await fleet.text("n1", ...words)).toMatch(/stays on .*version 2: version 3 failed/);
    const { replicas } = await fleet.inspect("n1", "user");
    expect(await inside(`user/${replicas[0]?.replica}`, "echo $PW")).toContain("second");
  });

  test("a reload rewrites the file in place and signals the program", async () => {
    const readers = await promises("reader");
    await set("config", "conf", "short\n");
    await set("secret", "key", "new key\n");
    for (const replica of ["reader/0", "reader/1"])
      await waitFor(`${replica} has read its files`, async () => {
        const seen = await inside(replica, "cat /seen || true");
        return seen.trim() === "short\nnew key" || notYet(seen);
      });
    expect(await promises("reader")).toEqual(readers);
  });

  test("a Compose variable from a piped env file reaches the container, and is in no muster.db", async () => {
    const password = `MARKER$$ $(HOME) "\n2`;
    await fleet.withInput("n2", `DB_PASSWORD='${password}'\r\n`, "secret", "set", "--env-file", "-");
    const service = {
      image: fleet.image,
      command: ["sh", "-c", loop],
      healthcheck: { test: "test $$$$ -gt 0", interval: "1s" },
      environment: { URL: "db://${DB_PASSWORD}@$$(MUSTER_NODE)", PLAIN: "PUBLIC-TEXT" },
    };
    const file = { "x-muster-secrets": ["DB_PASSWORD"], services: { shop: service } };
    const { code, errors } = await fleet.withInput("n1", JSON.stringify(file), "apply", "-f", "-", "--wait");
    expect(code, errors).toBe(0);
    expect((await inside("shop", 'echo "$URL"')).trim()).toBe(`db://${password}@$(MUSTER_NODE)`);
    const paths = ["n1", "n2", "n3"].flatMap((node) =>
      ["muster.db", "muster.db-wal"].map((name) => join(fleet.dataDirectory(node), name)),
    );
    const stored = Buffer.concat(paths.filter(existsSync).map((path) => readFileSync(path)));
    expect([stored.includes("PUBLIC-TEXT"), stored.includes("MARKER$")]).toEqual([true, false]);
  });
});
