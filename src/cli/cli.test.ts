import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { asCause } from "../model/causes/cause.ts";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";
import { waitFor } from "../../test/wait-for.ts";
import { withoutReadiness } from "../../test/without-readiness.ts";
import { ok, refused } from "../model/outcome.ts";
import type { ContainerReport } from "../model/cohort/promise.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import type { DeploymentView, PromiseView } from "../model/views.ts";
import type { Agent } from "../node/agent.ts";
import type { CliContext } from "./terminal/console.ts";
import { runCli } from "./run-cli.ts";
import { containerResourcesDefault, singleContainer } from "../model/deployment/template.ts";
import { isKnown, type ListedDeployment } from "../model/deployment/listed-deployment.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-cli-"));
const images = [
  "nginx",
  "nginx:1.27",
  "nginx:1.26",
  "db:1",
  "httpd",
  "redis",
  "db",
  "tail",
  "x",
  "my_app",
  "registry.example.com:5000/team/my_app:1.2",
];
const alone = (name: string): string => `note: ${name}: one node: no loss is tolerated\n`;
let node: MemoryNode;
let agent: Agent;
/** Returns the declared specs, in order. */
let declared: () => readonly DeploymentSpec[];

beforeAll(async () => {
  await Bun.write(
    join(directory, "web.yaml"),
    "name: web\nimage: nginx:1.27\nreplicas: 2\n---\nname: db\nimage: db:1\nnamespace: data\n",
  );
  await Bun.write(join(directory, "bad.yaml"), "name: bad\nimages: nginx\nreplicas: many\n");
});
beforeEach(async () => {
  node = await createMemoryNode({ images });
  ({ agent } = node);
  const declaring = spyOn(agent.deployments, "declare");
  declared = () => declaring.mock.calls.map(([spec]) => spec);
});
afterEach(() => node.close());
afterAll(() => rmSync(directory, { recursive: true }));

/** Overrides fields of every deployment view that the node returns from this call on. */
function show(look: (view: DeploymentView) => Partial<DeploymentView>): void {
  const { deployments } = agent;
  const [find, list] = [deployments.find.bind(deployments), deployments.list.bind(deployments)];
  const changed = (view: ListedDeployment): ListedDeployment =>
    isKnown(view) ? { ...view, ...look(view) } : view;
  deployments.find = async (key) => {
    const view = await find(key);
    return view.ok ? ok(changed(view.value)) : view;
  };
  deployments.list = async (namespace) => (await list(namespace)).map(changed);
}

interface Ran {
  readonly code: number;
  readonly out: string;
  readonly errors: string;
}

async function muster(
  args: readonly string[],
  settings: {
    input?: string;
    interrupted?: AbortSignal;
    socket?: string;
    isTerminal?: true;
    wrote?: (out: string) => void;
  } = {},
): Promise<Ran> {
  let out = "";
  let errors = "";
  const text = (data: string | Uint8Array) =>
    typeof data === "string" ? data : Buffer.from(data).toString();
  const context: CliContext = {
    env: { MUSTER_SOCKET: settings.socket ?? node.socketPath },
    exitCode: 0,
    console: {
      write: async (data) => {
        out += text(data);
        settings.wrote?.(out);
      },
      writeError: async (data) => void (errors += text(data)),
      input: async function* () {
        yield Buffer.from(settings.input ?? "");
      },
      interrupted: settings.interrupted ?? new AbortController().signal,
      terminal:
        settings.isTerminal === true
          ? { size: () => ({ columns: 40, rows: 9 }), raw: () => () => {}, onResize: () => () => {} }
          : undefined,
    },
  };
  const code = await runCli(args, context);
  return { code, out, errors };
}

describe("exit codes and failures", () => {
  test("a usage error exits with 2 and prints nothing on standard output", async () => {
    for (const args of [
      ["bogus"],
      ["run"],
      ["run", "Not An Image"],
      ["scale", "web", "-1"],
      ["scale", "web", "10001"],
      ["ps", "--bogus"],
      ["inspect", "we b"],
      ["invite", "--ttl", "31d"],
      ["apply"],
      [],
    ]) {
      const { code, out, errors } = await muster(args);
      expect([args, code, out]).toEqual([args, 2, ""]);
      expect(errors).toStartWith("muster: ");
    }
  });

  test("an unreachable agent exits with 3 and prints a hint", async () => {
    const { code, errors } = await muster(["ps"], { socket: join(directory, "none") });
    expect(code).toBe(3);
    expect(errors).toContain("next: start one with muster up");
  });

  test("a rejected request exits with 1 and prints text or JSON on standard error", async () => {
    const text = await muster(["inspect", "gone"]);
    expect(text).toEqual({
      code: 1,
      out: "",
      errors:
        "muster: there is no deployment default/gone\nnext: muster ps -A lists the deployments of all namespaces\n",
    });
    const json = await muster(["inspect", "gone", "--json"]);
    expect(json.code).toBe(1);
    expect(JSON.parse(json.errors)).toEqual({
      problem: {
        code: "not-found",
        message: "there is no deployment default/gone",
        next: "muster ps -A lists the deployments of all namespaces",
        helps: [{ kind: "find-deployment", name: "gone" }],
      },
    });
  });

  /** Runs a deployment of which only one replica fits. Returns a wait for it, once its state no longer changes. */
  async function runTooLarge(): Promise<readonly string[]> {
    await muster("run nginx -r 3 --memory 600Mi".split(" "));
    const wait = "scale nginx 3 --wait --timeout 50ms".split(" ");
    await waitFor("a replica runs", async () => /1 of 3 .* not scheduled/.test((await muster(wait)).errors));
    return wait;
  }

  test("a timeout exits with 4 and reports what is missing", async () => {
    const { code, errors } = await muster(await runTooLarge());
    expect(code).toBe(4);
    expect(errors).toContain(
      "1 of 3 replicas running; not scheduled: not enough memory on 1 node (needs 600Mi, 424Mi free)",
    );
  });

  test("on a terminal, a wait shows a progress line and clears it at the end", async () => {
    const { errors } = await muster(await runTooLarge(), { isTerminal: true });
    expect(errors).toContain("\rdefault/nginx: 1 of 3 replicas running;\u001b[K\r\u001b[Kmuster: ");
    expect((await muster(["scale", "nginx", "3", "--wait", "--timeout", "50ms"])).errors).not.toContain("\r");
  });

  test("an interrupted wait exits with 130", async () => {
    const interrupt = new AbortController();
    await muster(["run", "redis", "--wait"]);
    show(() => {
      interrupt.abort();
      return {};
    });
    const run = await muster(["run", "nginx", "--wait"], { interrupted: interrupt.signal });
    expect(run.code).toBe(130);
    expect(run.errors).toContain("the change remains in effect");
    const exec = muster(["exec", "-i", "redis", "--", "cat"], { interrupted: interrupt.signal });
    expect((await exec).code).toBe(130);
  });

  test("--help and --version exit with 0", async () => {
    const help = await muster(["--help"]);
    expect(help.code).toBe(0);
    expect(help.out).toContain("cohort");
    expect((await muster(["logs", "--help"])).out).toContain("--socket <path>");
    expect((await muster(["--version", "--json"])).code).toBe(0);
  });
});

describe("deployments", () => {
  test("run derives the name from the image, and rejects a name that exists", async () => {
    const first = await muster([
      "run",
      "registry.example.com:5000/team/my_app:1.2",
      "-p",
      "8080:80",
      "-e",
      "B=2",
      "-e",
      "A=x=y",
      "--memory",
      "64Mi",
      "--",
      "serve",
      "-v",
    ]);
    expect(first).toEqual({
      code: 0,
      out: "default/my-app: accepted, 1 replica\n",
      errors: `${alone("default/my-app")}note: default/my-app: private port 8080; to admit clients from the Internet, write -p 0.0.0.0:8080:80\n`,
    });
    const view = JSON.parse((await muster(["inspect", "my-app", "--json"])).out);
    expect(view.spec.template).toEqual(
      singleContainer(
        {
          image: "registry.example.com:5000/team/my_app:1.2",
          command: ["serve", "-v"],
          env: { A: "x=y", B: "2" },
          resources: { ...containerResourcesDefault, memoryBytes: 64 * 2 ** 20 },
          ports: [{ container: 80, published: 8080, protocol: "tcp" }],
        },
        { reach: [] },
      ),
    );
    expect((await muster(["run", "my_app"])).code).toBe(1);
    expect((await muster(["run", "x", "-p", "80:1", "-p", "80:2"])).code).toBe(2);
  });

  test("apply reads files, directories and standard input", async () => {
    const file = await muster(["apply", "-f", join(directory, "web.yaml"), "--wait"]);
    expect(file.out).toBe("default/web: running, 2 replicas\ndata/db: running, 1 replica\n");
    const input = await muster(["apply", "-f", "-", "-n", "shop"], { input: "{name: web, image: nginx}" });
    expect(input.out).toBe("shop/web: accepted, 1 replica\n");
    expect((await muster(["ps", "-A"])).out.split("\n")).toHaveLength(5);
    // As with a pipe, the length of this file is not known before it is read.
    expect((await muster(["apply", "-f", "/dev/null"])).errors).toContain(
      "/dev/null:1:1: there is no deployment",
    );
    expect((await muster(["ps", "-n", "shop", "--json"])).out).toContain('"namespace": "shop"');
  });

  test("apply changes nothing if one file is invalid", async () => {
    const { code, out, errors } = await muster(["apply", "-f", directory]);
    const file = join(directory, "bad.yaml");
    expect([code, out]).toEqual([1, ""]);
    expect(errors.split("\n").slice(0, 4)).toEqual([
      `muster: 3 errors in ${file}; nothing was changed`,
      `  ${file}:1:1: image: image is missing`,
      `  ${file}:2:1: images: unknown field "images"; did you mean image?`,
      `  ${file}:3:11: replicas: "many" is not a whole number`,
    ]);
    expect(declared()).toEqual([]);
  });

  test("scale and delete with --wait return when the change is complete", async () => {
    await muster(["run", "nginx"]);
    expect((await muster(["scale", "default/nginx", "4", "--wait"])).out).toBe(
      "default/nginx: running, 4 replicas\n",
    );
    expect((await muster(["delete", "nginx", "--wait"])).out).toBe("default/nginx: gone\n");
    expect((await muster(["delete", "nginx"])).code).toBe(1);
  });
});

describe("plan", () => {
  const manifest = (lines: string): string => `name: web\nimage: nginx:1.26\nreplicas: 2\n${lines}`;

  test("reports what would be created, changed or kept, and changes nothing", async () => {
    await muster(["apply", "-f", "-"], {
      input: manifest(
        'env: {A: x, B: y}\nmounts: [{volume: data, target: /data, perReplica: true}]\nfiles: [{path: /f, content: "a\\nb\\nc\\n"}]\n',
      ),
    });
    const before = declared();
    const changed =
      "name: web\nimage: nginx:1.27\nreplicas: 3\nenv: {A: x, C: ''}\n" +
      "mounts: [{volume: data, target: /data, perReplica: true, readOnly: true}]\n" +
      'files: [{path: /f, content: "a\\nB\\n"}]\n---\nname: db\nimage: db\nreplicas: 0\n';
    const { code, out } = await muster(["plan", "-f", "-", "--values"], { input: changed });
    expect([code, out]).toEqual([
      5,
      "default/web: change, 2 replicas replaced\n" +
        "  replicas: 2 -> 3\n" +
        "  image: nginx:1.26 -> nginx:1.27\n" +
        "  env.B: y -> (none)\n" +
        '  mounts["/data"]: volume data -> volume data, read-only\n' +
        '  files["/f"].content: 3 lines -> 2 lines, line 2: b -> B\n' +
        '  env.C: (none) -> ""\n' +
        "default/db: create, 0 replicas of db\n" +
        "plan: 1 to create, 1 to change, 0 unchanged; nothing was done\n",
    ]);
    expect(declared()).toEqual(before);
    const json = JSON.parse((await muster(["plan", "-f", "-", "--json"], { input: changed })).out);
    expect(json).toMatchObject([
      { name: "web", action: "change", replaced: 2, desired: 3 },
      { name: "db", action: "create", fields: [] },
    ]);
    expect(json[0].fields).toContainEqual({ path: "replicas", before: "2", after: "3" });
  });

  test("shows values that may be passwords only with --values", async () => {
    const probe = (token: string): string =>
      `probes: {readiness: {http: {port: 80, headers: {Authorization: ${token}}}}}\n`;
    const files = (line: string): string => `files: [{path: /f, content: "a\\n${line}\\n"}]\n`;
    await muster(["apply", "-f", "-"], {
      input: manifest(`env: {A: old-1, B: old-2}\n${probe("old-3")}${files("old-4")}`),
    });
    const changed = manifest(`env: {A: new-1, C: new-2}\n${probe("new-3")}${files("new-4")}`);
    const { out } = await muster(["plan", "-f", "-"], { input: changed });
    expect(out).toStartWith(
      "default/web: change, 2 replicas replaced\n" +
        "  env.A: changes\n" +
        "  env.B: (hidden) -> (none)\n" +
        "  probes.readiness.http.headers.Authorization: changes\n" +
        '  files["/f"].content: changes\n' +
        "  env.C: (none) -> (hidden)\n",
    );
    expect((await muster(["plan", "-f", "-", "--json"], { input: changed })).out).not.toMatch(/old-|new-/);
    expect((await muster(["plan", "-f", "-", "--values"], { input: changed })).out).toContain(
      "  env.A: old-1 -> new-1\n",
    );
  });

  test("replaces no replica when only the count changes, and names each of several containers", async () => {
    await muster(["apply", "-f", "-"], { input: manifest("") });
    const scaled = await muster(["plan", "-f", "-"], { input: "name: web\nimage: nginx:1.26\n" });
    expect(scaled.out).toStartWith("default/web: change, no replicas replaced\n  replicas: 2 -> 1\n");
    const two =
      "name: web\nreplicas: 2\ncontainers: [{name: main, image: nginx:1.26}, {name: log, image: tail}]\n";
    const { out } = await muster(["plan", "-f", "-"], { input: two });
    expect(out).toContain("  containers: (none) -> main, log\n");
    expect(out).toContain("  containers.log.image: (none) -> tail\n");
    expect(out).not.toContain("containers.main.image");
  });
});

test("inspect --manifest prints a minimal manifest that matches the deployment", async () => {
  const text =
    "name: web\nreplicas: 2\nimage: nginx:1.27\ncommand: [sh, -c, 'true']\nports: [8080:80]\nmounts: [data:/data:ro]\n";
  await muster(["apply", "-f", "-"], { input: text });
  await muster(["restart", "web"]);
  const { code, out } = await muster(["inspect", "web", "--manifest"]);
  expect([code, out]).toEqual([
    0,
    'name: web\nreplicas: 2\nimage: nginx:1.27\ncommand: [sh, -c, "true"]\nports: ["8080:80/tcp"]\nmounts: ["data:/data:ro"]\n',
  ]);
  expect((await muster(["plan", "-f", "-"], { input: out })).code).toBe(0);
  const json = await muster(["inspect", "web", "--manifest", "--json"]);
  expect((await muster(["plan", "-f", "-"], { input: json.out })).code).toBe(0);
});

test("control and bidirectional characters in user input never reach the terminal", async () => {
  const unseen = /[^\P{Cc}\n]|\p{Bidi_Control}/u;
  const command = ["\u001b[2J", "\u009b2J", "gnp.\u202eexe"];
  const input = JSON.stringify({ name: "odd", image: "x", command, labels: { team: "\u202e\u009b" } });
  await muster(["apply", "-f", "-"], { input });
  for (const options of [[], ["--json"], ["--manifest"], ["--manifest", "--json"]])
    expect((await muster(["inspect", "odd", ...options])).out).not.toMatch(unseen);
  const json = await muster(["inspect", "odd", "--json"]);
  expect(JSON.parse(json.out).spec.template.containers[0].command).toEqual(command);
  const failed = await muster(["apply", "-f", "/no/\u001b]0;title\u0007\u202egnp.yaml"]);
  expect(failed.errors).toStartWith("muster: there is no file /no/ ]0;title  gnp.yaml\n");
  expect(failed.errors).not.toMatch(unseen);
});

test("logs -n 2, as used with Docker, gets a hint to use --tail", async () => {
  await muster(["apply", "-f", "-"], { input: JSON.stringify({ name: "watch", image: "x", replicas: 0 }) });
  for (const name of ["watch", "clock"]) {
    const { code, errors } = await muster(["logs", "-n", "2", name]);
    expect([code, errors]).toEqual([1, expect.stringContaining("--tail 2 shows the last lines")]);
  }
});

test("apply reads directories recursively and in order, and skips hidden files", async () => {
  const tree = join(directory, "tree");
  for (const name of ["b.yml", "a/2.json", "a/1.yaml", ".git/x.yaml", "c/.hidden.yaml", "notes.txt"])
    await Bun.write(join(tree, name), `{"name": "d${name.replaceAll(/[^a-z0-9]/g, "-")}", "image": "x"}`);
  const { code, out } = await muster(["apply", "-f", tree]);
  expect([code, out.split("\n").map((line) => line.split(":")[0])]).toEqual([
    0,
    ["default/da-1-yaml", "default/da-2-json", "default/db-yml", ""],
  ]);
});

describe("explain", () => {
  test("describes one field or all fields, and rejects an unknown field", async () => {
    const page = await muster(["explain", "spec.containers.resources"]);
    expect(page.code).toBe(0);
    expect(page.out).toStartWith("spec.containers.resources\n\ntype:     map\n");
    expect(page.out).toContain("  cpu  (amount of CPU; default: 0)\n      CPU limit in cores");
    const leaf = JSON.parse((await muster(["explain", "stopTimeout", "--json"])).out);
    expect(leaf).toMatchObject({ path: "stopTimeout", type: "duration", default: "10s", fields: [] });
    expect((await muster(["explain"])).out).toContain("  initContainers  (list of containers)\n");
    expect((await muster(["explain", "-r"])).out).toContain("\n    resources  (map)\n      cpu  (");
    const wrong = await muster(["explain", "spec.containers.resurces"]);
    expect([wrong.code, wrong.out]).toEqual([2, ""]);
    expect(wrong.errors).toBe(
      'muster: spec.containers has no field "resurces"; did you mean spec.containers.resources?\n' +
        "next: muster explain spec.containers lists the fields\n",
    );
  });
});

describe("restart and stop", () => {
  test("restart replaces all replicas with one write, and reapplying the manifest keeps the new replicas", async () => {
    const file = ["apply", "-f", join(directory, "web.yaml"), "--wait"];
    const promises = async (): Promise<readonly string[]> =>
      JSON.parse((await muster(["inspect", "web", "--json"])).out).replicas.map(
        (one: PromiseView) => one.promise,
      );
    await muster(file);
    const before = await promises();
    expect((await muster(["restart", "web", "--wait"])).out).toBe("default/web: running, 2 replicas\n");
    const after = await promises();
    expect([after.length, before.filter((promise) => after.includes(promise))]).toEqual([2, []]);
    await muster(file);
    expect(await promises()).toEqual(after);
    expect((await muster(["restart", "gone"])).code).toBe(1);
  });

  test("restarting one replica happens in place and leaves the declaration unchanged", async () => {
    const restarting = spyOn(agent.containers, "restart");
    await muster(["run", "nginx", "-r", "3", "--wait"]);
    expect((await muster(["restart", "nginx/2", "--wait"])).out).toBe("default/nginx/2: restarted\n");
    expect((await muster(["restart", "nginx/2", "-c", "main"])).out).toBe(
      "default/nginx/2: being restarted\n",
    );
    expect(restarting.mock.calls.map(([, replica, container]) => [replica, container])).toEqual([
      [2, undefined],
      [2, "main"],
    ]);
    expect(declared()).toHaveLength(1);
    expect((await muster(["restart", "nginx/12"])).code).toBe(1);
    expect((await muster(["restart", "nginx", "-c", "main"])).code).toBe(2);
  });

  test("when an agent of another build rejects a command, the hint names the agent's build", async () => {
    const next = "read the manual";
    for (const problem of [
      { code: "invalid-request", message: "replica is missing", next },
      {
        code: "not-found",
        message: "there is no POST /v1/deployments/default/web/restart",
        next,
        isUnknownRoute: true,
      },
    ] as const) {
      agent.deployments.restart = async () => refused(problem);
      const { code, errors } = await muster(["restart", "web"]);
      expect([code, errors]).toEqual([
        1,
        expect.stringContaining(`${problem.message}\nnext: the agent is sim (`),
      ]);
    }
    agent.deployments.restart = async () => refused({ code: "not-found", message: "there is no web", next });
    expect((await muster(["restart", "web"])).errors).toBe(`muster: there is no web\nnext: ${next}\n`);
  });

  test("stop keeps the deployment and prints how to start it again", async () => {
    await muster(["run", "nginx", "-r", "3"]);
    expect((await muster(["stop", "nginx", "--wait"])).out).toBe(
      "default/nginx: stopped; muster scale default/nginx 3 starts it again\n",
    );
    expect(JSON.parse((await muster(["inspect", "nginx", "--json"])).out).desired).toBe(0);
    expect((await muster(["stop", "gone"])).code).toBe(1);
  });
});

describe("read-only commands", () => {
  test("ps shows a finished one-time deployment as completed or failed", async () => {
    await muster(["run", "nginx", "--wait"]);
    expect((await muster(["ps"])).out).toMatch(/ 1\/1 .* ok$/m);
    expect(
      (await withoutReadiness(agent, () => muster(["run", "job", "--restart", "never", "--wait"]))).out,
    ).toBe("default/job: completed, 1 replica\n");
    expect((await muster(["ps"])).out).toMatch(/ 0\/1 .* completed$/m);
    await muster(["run", "job", "--name", "bad", "--restart", "never", "--wait", "--", "2"]);
    // The wait may have returned while the container was still running.
    await waitFor("ps reports the failure", async () => {
      const { out } = await muster(["ps"]);
      return / 0\/1 .* failed: exited with 2 \(replica 0 on n1\)$/m.test(out) ? true : undefined;
    });
  });

  test("every listing has a JSON form that parses", async () => {
    await muster(["run", "nginx"]);
    for (const args of [
      ["status"],
      ["nodes"],
      ["ps"],
      ["inspect", "nginx"],
      ["promises"],
      ["promises", "--node"],
      ["cohort", "show", "nginx"],
      ["invite", "--ttl", "2h"],
    ]) {
      const { code, out } = await muster([...args, "--json"]);
      expect([args, code, typeof JSON.parse(out)]).toEqual([args, 0, "object"]);
      expect((await muster(args)).code).toBe(0);
    }
  });

  test("output shows node names instead of IDs", async () => {
    await muster(["run", "nginx"]);
    expect((await muster(["inspect", "nginx"])).out).toMatch(/^steward: +n1 \(leader\)$/m);
    expect((await muster(["cohort", "show", "nginx"])).out).toMatch(/source: +leader n1, log index \d/);
    expect((await muster(["events", "nginx"])).out).toContain("on n1: elected in term 1");
  });

  test("ps reports a deployment that has no leader", async () => {
    await muster(["run", "nginx", "--wait"]);
    show(({ freshness }) => ({ freshness: { ...freshness, source: "member" } }));
    expect((await muster(["ps"])).out).toContain("no leader responds; last known: healthy");
    show(({ freshness }) => ({ freshness: { ...freshness, source: "charter" } }));
    expect((await muster(["ps"])).out).toContain("no member of its cohort responds");
  });

  test("stats of a missing deployment fails instead of printing an empty table", async () => {
    expect((await muster(["stats", "gone"])).code).toBe(1);
  });

  test("table columns are aligned", async () => {
    await muster(["run", "nginx", "-r", "3", "--wait"]);
    expect((await muster(["ps"])).out).toBe(
      "NAMESPACE  NAME   RUNNING  IMAGE  NODES  STATUS\ndefault    nginx  3/3      nginx  n1     ok\n",
    );
    expect((await muster(["nodes"])).out).toBe(
      "NAME  ID        STATUS  ADDRESS        CPU FREE  MEMORY FREE  ZONE  LABELS  VERSION\n" +
        "n1 *  253d950f  alive   10.0.0.1:7440  4 of 4    1Gi of 1Gi   -     -       sim\n",
    );
  });

  test("ps shows published ports if any deployment has them", async () => {
    await muster(["run", "nginx", "-p", "8080:80", "-p", "53:53/udp", "--wait"]);
    await muster(["run", "redis", "--wait"]);
    expect((await muster(["ps"])).out).toMatch(
      /NODES +PORTS +STATUS\ndefault +nginx .* n1 +53\/udp\(private\),8080\(private\) +ok\ndefault +redis .* n1 +- +ok\n$/,
    );
  });

  test("log lines are prefixed with their replica unless one replica is selected", async () => {
    await muster(["run", "nginx", "--wait"]);
    expect((await muster(["logs", "nginx", "--tail", "1"])).out).toBe("nginx/0 | oops \u{1f600}\n");
    expect((await muster(["logs", "default/nginx/0", "-t"])).out).toMatch(/^2026-01-01T00:00:\S+Z hello\n/);
    expect(JSON.parse((await muster(["logs", "nginx/0", "--tail", "1", "--json"])).out).replica).toBe(0);
  });

  test("events lists all deployments together, including those created while following", async () => {
    await muster(["run", "nginx"]);
    await muster(["run", "httpd", "-n", "shop"]);
    expect((await muster(["events"])).out).toMatch(/^\S+ +default\/nginx +1\.1 /);
    expect((await muster(["events"])).out).not.toContain("shop/httpd");
    expect((await muster(["events", "-A"])).out).toMatch(/default\/nginx[^]*shop\/httpd/);
    expect((await muster(["events", "--since", "3"])).code).toBe(2);
    // --since accepts the EPOCH.INDEX form that the list prints.
    expect((await muster(["events", "nginx", "--since", "1.1"])).out).toContain("created with");
    expect((await muster(["events", "nginx", "--since", "1.999"])).out).toBe("");
    const interrupt = new AbortController();
    const following = muster(["events", "-f"], {
      interrupted: interrupt.signal,
      wrote: (output) => void (output.includes("default/redis") && interrupt.abort()),
    });
    await muster(["run", "redis"]);
    const { code, out } = await following;
    const lines = out.split("\n").filter((line) => line.includes("default/redis"));
    expect([code, lines.length > 0, new Set(lines).size]).toEqual([0, true, lines.length]);
  });

  test("an interrupt ends --follow with exit code 0", async () => {
    await muster(["run", "nginx"]);
    const interrupt = new AbortController();
    await muster(["scale", "nginx", "1", "--wait"]);
    const following = muster(["events", "nginx", "-f"], { interrupted: interrupt.signal });
    const logs = muster(["logs", "nginx", "-f"], { interrupted: interrupt.signal });
    interrupt.abort();
    expect((await following).code).toBe(0);
    expect((await logs).code).toBe(0);
  });
});

describe("exec and several containers", () => {
  test("exec passes input, output and the exit code", async () => {
    await muster(["run", "nginx", "--wait"]);
    expect(await muster(["exec", "-i", "nginx/0", "--", "cat"], { input: "hello" })).toEqual({
      code: 0,
      out: "hello",
      errors: "",
    });
    expect(await muster(["exec", "nginx", "--", "ls", "-l"])).toEqual({
      code: 127,
      out: "",
      errors: "ls: not found\n",
    });
    expect((await muster(["exec", "nginx", "--", "exit", "42"])).code).toBe(42);
    expect((await muster(["exec", "-t", "nginx", "--", "sh"])).code).toBe(2);
    expect((await muster(["exec", "gone", "--", "sh"])).code).toBe(1);
  });

  test("exec and logs use the container given with -c", async () => {
    const input = "{name: web, containers: [{name: main, image: nginx}, {name: side, image: redis}]}";
    expect((await muster(["apply", "-f", "-", "--wait"], { input })).code).toBe(0);
    const executing = spyOn(agent.containers, "exec");
    const reading = spyOn(agent.containers, "logs");
    expect((await muster(["logs", "web/0", "-c", "side"])).out).toBe("hello\noops \u{1f600}\n");
    expect(reading.mock.lastCall?.[1]).toMatchObject({ replica: 0, container: "side" });
    expect((await muster(["exec", "web/0", "-c", "side", "--", "exit", "3"])).code).toBe(3);
    expect(executing.mock.lastCall?.[1]).toEqual({ replica: 0, container: "side" });
    expect((await muster(["logs", "web", "-c", "none"])).errors).toContain("its containers: main, side");
  });

  test("inspect shows each container of a replica that has several", async () => {
    await muster(["run", "nginx", "--wait"]);
    const main = { name: "main", isInit: false, phase: "running", ready: true, restarts: 0 } as const;
    const containers: readonly ContainerReport[] = [
      { ...main, name: "fetch", isInit: true, phase: "completed", ready: false, exitCode: 0 },
      main,
      {
        ...main,
        name: "cache",
        phase: "backoff",
        ready: false,
        restarts: 3,
        oomKilled: true,
        message: asCause("no"),
      },
    ];
    show(({ replicas }) => ({ replicas: replicas.map((replica) => ({ ...replica, containers })) }));
    const rows = (await muster(["inspect", "nginx"])).out.split("\n").map((line) => line.split(/  +/));
    expect(rows).toContainEqual(["0", "fetch (init)", "completed", "no", "0", "0", "-"]);
    expect(rows).toContainEqual(["0", "cache", "backoff", "no", "3", "out of memory", "no"]);
  });
});

test("an interrupt ends a command immediately when the agent does not respond", async () => {
  const reached = Promise.withResolvers<void>();
  const mute = Bun.serve({
    unix: join(directory, "mute.sock"),
    fetch: () => {
      reached.resolve();
      return new Promise<Response>(() => undefined);
    },
  });
  const interruption = new AbortController();
  const run = muster(["scale", "web", "3"], {
    socket: join(directory, "mute.sock"),
    interrupted: interruption.signal,
  });
  await reached.promise;
  interruption.abort();
  const { code, errors } = await run;
  expect(code).toBe(130);
  expect(errors).toContain("interrupted before the agent responded");
  await mute.stop(true);
});
