/** Tests of the agent process: the data directory lock, logs, metrics and restarts. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Database } from "bun:sqlite";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { ResponseValidator, operationOf, schemaErrors } from "../../src/server/testing/response-harness.ts";
import type { ApiDocument } from "../../src/server/openapi/document.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { waitFor } from "../wait-for.ts";
import { enterFreshNetwork } from "./fabric-rig.ts";
import { canRun } from "./machine-needs.ts";
import { freePort } from "../contract/free-port.ts";
import { musterCommand } from "./muster-command.ts";

const isAble = canRun("the agent process", ["runc", "conmon", "ip", "nft", "curl"]);

const directory = mkdtempSync(join(tmpdir(), "muster-agent-"));
const environment = {
  ...process.env,
  MUSTER_CONFIG: "/dev/null",
  MUSTER_PEOPLE_DIR: "off",
  MUSTER_ENCRYPTION: "off",
};

interface Running {
  readonly process: Bun.Subprocess<"ignore", "pipe", "pipe">;
  readonly client: MusterClient;
  /** Returns the stderr output so far. */
  readonly log: () => string;
  end(): Promise<void>;
}

const started: Running[] = [];

/** Starts an agent on an ephemeral port and resolves when it is ready. */
function start(name: string, ...flags: readonly string[]): Promise<Running> {
  return startBy([], name, ...flags);
}

/** Starts an agent through `starter`, a wrapper command that execs its arguments. */
async function startBy(
  starter: readonly string[],
  name: string,
  ...flags: readonly string[]
): Promise<Running> {
  const dataDirectory = join(directory, name);
  const child = Bun.spawn(
    [
      ...starter,
      ...musterCommand,
      "up",
      "--data-dir",
      dataDirectory,
      "--name",
      name,
      "--log-level",
      "debug",
      ...flags,
    ],
    { env: environment, stdio: ["ignore", "pipe", "pipe"] },
  );
  let log = "";
  const reading = (async () => {
    const decoder = new TextDecoder();
    for await (const bytes of child.stderr) log += decoder.decode(bytes, { stream: true });
  })();
  const agent: Running = {
    process: child,
    client: new MusterClient(join(dataDirectory, "muster.sock")),
    log: () => log,
    async end() {
      child.kill("SIGTERM");
      await child.exited;
      await reading;
    },
  };
  started.push(agent);
  const { value } = await child.stdout.getReader().read();
  if (
    !Buffer.from(value ?? [])
      .toString()
      .includes("is ready")
  ) {
    await reading;
    throw new Error(`the agent did not start: ${log}`);
  }
  return agent;
}

async function muster(...args: readonly string[]) {
  const child = Bun.spawn([...musterCommand, ...args], {
    env: environment,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [out, errors, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ]);
  return { out, errors, code };
}

const port = freePort();
const metricsPort = freePort();
let first: Running;
let leaveNetwork: (() => void) | undefined;

beforeAll(async () => {
  if (!isAble) return;
  // An agent enables IP forwarding in its network namespace.
  leaveNetwork = await enterFreshNetwork();
  first = await start("n1", "--listen", `127.0.0.1:${port}`, "--metrics-listen", `127.0.0.1:${metricsPort}`);
});
afterAll(async () => {
  leaveNetwork?.();
  // `down` removes the directories and cgroups of an agent without replicas.
  for (const agent of started) {
    if (agent.process.exitCode === null) await agent.client.down(false).catch(() => {});
    agent.process.kill("SIGKILL");
    await agent.process.exited;
  }
  rmSync(directory, { recursive: true, force: true });
});

test.skipIf(!isAble)(
  "a second agent names the process that holds the data directory, with the same socket or another",
  async () => {
    const dataDirectory = join(directory, "n1");
    const since = /pid (\d+), since \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/;
    const same = await muster("up", "--data-dir", dataDirectory);
    expect([same.code, since.exec(same.errors)?.[1]]).toEqual([1, `${first.process.pid}`]);
    const other = await muster("up", "--data-dir", dataDirectory, "--socket", join(directory, "other.sock"));
    expect(other.code).toBe(1);
    expect(other.errors).toMatch(new RegExp(`in use by process ${first.process.pid}, since \\d{4}-`));
  },
);

test.skipIf(!isAble)("the caller's umask does not lock container users out of their files", async () => {
  const before = process.umask(0o077);
  const starting = start("masked", "--listen", "127.0.0.1:0");
  process.umask(before);
  const agent = await starting;
  // OCI runtimes create files in a container's root with the umask that they inherit.
  expect(readFileSync(`/proc/${agent.process.pid}/status`, "utf8")).toContain("Umask:\t0022\n");
  await agent.client.down(false);
});

test.skipIf(!isAble)("an agent finds system programs regardless of its caller's PATH", async () => {
  const dataDirectory = join(directory, "path");
  const args = ["up", "--detach", "--data-dir", dataDirectory, "--listen", "127.0.0.1:0"];
  const up = Bun.spawn([...musterCommand, ...args], {
    env: { ...environment, PATH: "/usr/bin:/bin" },
  });
  expect(await up.exited).toBe(0);
  const pid = readFileSync(join(dataDirectory, "muster.pid"), "utf8").trim();
  const [path] = readFileSync(`/proc/${pid}/environ`, "utf8")
    .split("\0")
    .filter((one) => one.startsWith("PATH="));
  expect(path?.split(":")).toContain("/usr/sbin");
  expect((await muster("down", "--data-dir", dataDirectory)).code).toBe(0);
});

test.skipIf(!isAble)("a failed first start does not create a fleet", async () => {
  const dataDirectory = join(directory, "late");
  const { code, errors } = await muster("up", "--data-dir", dataDirectory, "--listen", `127.0.0.1:${port}`);
  expect([code, errors]).toEqual([1, expect.stringContaining(`127.0.0.1:${port} is in use`)]);
  expect(existsSync(dataDirectory)).toBe(true);
  expect(existsSync(join(dataDirectory, "identity"))).toBe(false);
  const free = ["up", "--data-dir", dataDirectory, "--listen", "127.0.0.1:0"];
  const unheard = await muster(...free, "--api-port", String(metricsPort));
  expect([unheard.code, unheard.errors]).toEqual([1, expect.stringContaining("with --api-port")]);
  expect(existsSync(join(dataDirectory, "identity"))).toBe(false);
});

test.skipIf(!isAble)("a detached agent logs only JSON lines, from start to exit", async () => {
  const dataDirectory = join(directory, "n3");
  const up = await muster("up", "--detach", "--data-dir", dataDirectory, "--listen", "127.0.0.1:0");
  expect([up.errors, up.code]).toEqual(["", 0]);
  expect((await muster("down", "--data-dir", dataDirectory)).code).toBe(0);
  const log = join(dataDirectory, "agent.log");
  const messages = await waitFor("the agent has exited", async () => {
    const lines = readFileSync(log, "utf8").trimEnd().split("\n");
    const output = lines.map((line): unknown => JSON.parse(line).message);
    return output.at(-1) === "agent stopped" ? output : undefined;
  });
  expect(messages).toContain("agent started");
});

const hasPromtool = canRun("the Prometheus metrics check", ["promtool"]);
test.skipIf(!isAble || !hasPromtool)("the metrics pass promtool's checks", async () => {
  const { token } = await first.client.grantAccess({
    name: "prometheus",
    role: "viewer",
    allNamespaces: true,
    token: true,
    ttlMs: 3_600_000,
  });
  const header = `Authorization: Bearer ${token}`;
  const url = `http://127.0.0.1:${metricsPort}/metrics`;
  // The second response also counts the first request.
  const scrape = () =>
    Bun.spawn(["curl", "--silent", "--fail", "--noproxy", "*", "-H", header, url]).stdout.text();
  await scrape();
  const text = await scrape();
  for (const name of [
    "process_resident_memory_bytes",
    "muster_store_commit_duration_seconds_count",
    "muster_members",
  ])
    expect(text).toContain(`\n${name}`);
  const child = Bun.spawn(["promtool", "check", "metrics"], {
    stdin: new Blob([text]),
    stdout: "pipe",
    stderr: "pipe",
  });
  const output = (await new Response(child.stdout).text()) + (await new Response(child.stderr).text());
  expect([output, await child.exited]).toEqual(["", 0]);
});

test.skipIf(!isAble)("a machine joins with an invite file, and no secret is logged", async () => {
  const invite = await muster("invite", "--token", "--data-dir", join(directory, "n1"));
  const token = invite.out.trim();
  expect(token).toStartWith("muster2.");
  const path = join(directory, "invite");
  writeFileSync(path, `# for n2\n${token}\n`);
  const flags = ["--listen", `127.0.0.1:${freePort()}`, "--join", `127.0.0.1:${port}`, "--invite-file", path];
  const second = await start("n2", ...flags);
  const secret = "correct-horse-battery-staple";
  const spec: DeploymentSpec = {
    namespace: "default",
    name: "secretive",
    replicas: 2,
    template: singleContainer({ image: "127.0.0.1:1/none:1", env: { PASSWORD: secret } }),
  };
  await second.client.declare(spec, { createOnly: true });
  const controller = new AbortController();
  for await (const event of second.client.events(spec, {
    follow: true,
    sinceIndex: 0,
    signal: controller.signal,
  }))
    if (event.kind === "backoff") break;
  controller.abort();
  await second.client.delete(spec);
  for (const output of [first.log(), second.log()]) {
    expect(output.length).toBeGreaterThan(0);
    expect(output).not.toContain(token);
    expect(output).not.toContain(secret);
    expect(output).not.toContain("PRIVATE KEY");
  }
  await second.end();
  rmSync(path);
  // A member does not need its invite, and warns that the flag is ignored.
  const again = await start("n2", ...flags);
  await waitFor("the warning is in the log", () => again.log().includes("--invite-file is ignored"));
  await again.client.down(false);
  await again.process.exited;
});

test.skipIf(!isAble)("a detached agent does not expose its invite on its command line", async () => {
  const { out } = await muster("invite", "--token", "--data-dir", join(directory, "n1"));
  const token = out.trim();
  const dataDirectory = join(directory, "hidden");
  const listen = `127.0.0.1:${freePort()}`;
  const flags = ["--data-dir", dataDirectory, "--name", "hidden", "--listen", listen];
  const up = await muster("up", "--detach", "--json", ...flags, "--invite", token);
  const { pid, id }: { pid: number; id: string } = JSON.parse(up.out);
  try {
    expect(readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0")).toContain(listen);
    expect(readFileSync(`/proc/${pid}/cmdline`, "utf8")).not.toContain(token);
    await waitFor("the fleet lists the new node", async () =>
      (await first.client.nodes()).some((node) => node.id === id) ? true : undefined,
    );
  } finally {
    await muster("down", "--data-dir", dataDirectory);
  }
});

test.skipIf(!isAble)("a real agent's responses match its OpenAPI document", async () => {
  const { client } = first;
  const unix = (await client.connection()).socketPath;
  const document: ApiDocument = JSON.parse(
    await (await fetch("http://muster/v1/openapi.json", { unix })).text(),
  );
  const check = new ResponseValidator(document);
  const end = check.install();
  try {
    const template = singleContainer({
      image: "127.0.0.1:1/none:1",
      ports: [{ container: 80, protocol: "tcp" }],
    });
    const spec: DeploymentSpec = { namespace: "default", name: "described", replicas: 1, template };
    await client.declare(spec, { createOnly: true });
    const controller = new AbortController();
    const eventSchema = operationOf(document, "GET", "/v1/deployments/default/described/events")?.responses[
      "200"
    ]?.content?.["text/event-stream"]?.schema;
    for await (const event of client.events(spec, {
      follow: true,
      sinceIndex: 0,
      signal: controller.signal,
    })) {
      expect(schemaErrors(eventSchema, event, document)).toEqual([]);
      if (event.kind === "backoff") break;
    }
    controller.abort();
    await client.status();
    await client.nodes();
    await client.promises("fleet");
    await client.deployments(undefined);
    await waitFor("the response lists a replica", async () => (await client.inspect(spec)).replicas[0]);
    await client.cohort(spec);
    for (const path of ["/v1/usage", "/v1/images", "/v1/promises?scope=node"])
      expect((await fetch(`http://muster${path}`, { unix })).status).toBe(200);
    await client.delete(spec);
    await client.inspect({ namespace: "default", name: "gone" }).catch(() => {});
  } finally {
    end();
  }
  expect(check.faults).toEqual([]);
  expect(check.seen.size).toBeGreaterThan(10);
});

test.skipIf(!isAble)("an unreadable directory record is set aside, and the agent starts", async () => {
  await first.end();
  const database = new Database(join(directory, "n1", "muster.db"));
  database.run(
    "INSERT OR REPLACE INTO records (kind, key, value) VALUES ('directory', 'charter:torn', x'c1ff00')",
  );
  database.close();
  first = await start("n1", "--listen", `127.0.0.1:${port}`);
  expect((await first.client.status()).name).toBe("n1");
  expect(first.log()).toContain(
    "a record in this node's local database cannot be read; quarantining it and continuing without it",
  );
  await first.end();
  const left = new Database(join(directory, "n1", "muster.db"));
  const rows = left.query("SELECT kind, key FROM records WHERE key LIKE '%torn'").all();
  left.close();
  expect(rows).toEqual([{ kind: "set-aside", key: "directory/charter:torn" }]);
  first = await start("n1", "--listen", `127.0.0.1:${port}`);
});
