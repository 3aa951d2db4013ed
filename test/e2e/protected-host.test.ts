/**
 * Sends anonymous requests to a host on every machine, through each way of changing that host. After a command that
 * protects the host has succeeded, no request may get in until a change that only removes the protection.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "bun:test";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { switchAddress4 } from "../../src/lab/switch.ts";
import { GitRepository } from "../git-repository.ts";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, run, type Ran } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { registryHost, stretchedTimers } from "./fleet.ts";
import { addressOf, IngressLab, missingForIngress } from "./ingress-lab.ts";

const isPossible = canRun("protected hosts", [...missingForIngress(), "git", "kubectl"]);
const auth = { service: "sso/proxy", port: 80, path: "/nobody" };
const users = [`ann:${Bun.password.hashSync("secret", { algorithm: "bcrypt", cost: 4 })}`];
const serve = (version: string) => [
  ...["sh", "-c"],
  version === "broken" ? "false" : `echo private page ${version} >/index.html; exec busybox httpd -f -h /`,
];
const waiting = ["--wait", "--timeout", "5m"];

function expectCode(code: number, { out, errors, ...ran }: Ran, text = ""): void {
  expect([ran.code, out + errors]).toEqual([code, expect.stringContaining(text)]);
}

describe.skipIf(!isPossible)("a protected host", () => {
  let lab: IngressLab;

  const hostOf = (name: string, restriction: object) => ({
    host: `${name}.example.org`,
    port: 80,
    redirect: false,
    ...restriction,
  });
  const manifest = (name: string, version: string, restriction: object = {}) => ({
    ...{ name, image: lab.fleet.image, command: serve(version), stopTimeout: "1s" },
    probes: { readiness: { tcp: 80, period: "1s" } },
    hosts: [hostOf(name, restriction)],
  });
  const apply = (file: object, ...flags: string[]) =>
    lab.fleet.withInput("n1", JSON.stringify(file), "apply", "-f", "-", ...flags);

  /** Starts the requests to `NAME.example.org`, which end with the test. */
  function requestsTo(name: string, machines = lab.fleet.machines) {
    const program = [process.execPath, join(import.meta.dir, "anonymous-client.ts")];
    const words = lab.asClient("nice", ...program, `${name}.example.org`, ...machines.map(addressOf));
    const client = Bun.spawn([...words], { env: { PATH: process.env["PATH"] }, stdin: "pipe" });
    onTestFinished(() => client.kill("SIGKILL"));
    const lines = client.stdout.pipeThrough(new TextDecoderStream()).getReader();
    const ask = async (line: string): Promise<{ admitted: number; refused: number }[]> => {
      await client.stdin.write(`${line}\n`);
      await client.stdin.flush();
      return JSON.parse((await lines.read()).value ?? "");
    };
    const until = (kind: "admitted" | "refused", before: number[] = []) =>
      waitFor(`each machine has ${kind} more requests`, async () => {
        const counts = await ask("read");
        const isDone = counts.every((count, index) => count[kind] > (before[index] ?? 0) + 20);
        return isDone ? counts : notYet(JSON.stringify(counts));
      });
    return {
      reset: () => ask("reset"),
      async untilOpen() {
        await ask("reset");
        await until("admitted");
      },
      /** Expects that no request since the last reset got in, although every machine keeps responding. */
      async expectClosed() {
        const before = (await ask("read")).map(({ refused }) => refused);
        const counts = await until("refused", before);
        expect(counts.map(({ admitted }) => admitted)).toEqual(machines.map(() => 0));
      },
    };
  }

  beforeAll(async () => {
    lab = await IngressLab.up("protected", 3);
    const git = { "git:1": { programs: { git: "git" }, settings: [] } };
    await Promise.all([lab.pushProxy(), pushExampleImages(lab.fleet, git)]);
    await lab.fleet.text("n1", "add", "ingress", ...lab.authorityParameters, "--timeout", "5m");
    await lab.apply({
      ...{ name: "proxy", namespace: "sso", image: lab.fleet.image, command: serve("sso"), ports: [80] },
      ...{ stopTimeout: "1s", allow: ["default/*", "git/*"], programs: { entrance: [] } },
    });
  });
  afterAll(() => lab?.down());

  test("stays closed through an update, a failed update and a rollback", async () => {
    await lab.apply(manifest("wiki", "1"));
    const requests = requestsTo("wiki");
    await requests.untilOpen();
    expectCode(0, await apply(manifest("wiki", "2", { auth })));
    await requests.reset();
    await lab.apply(manifest("wiki", "2", { auth }));
    expectCode(1, await apply(manifest("wiki", "broken"), ...waiting), "wiki.example.org");
    expectCode(1, await apply(manifest("wiki", "broken", { auth }), ...waiting));
    await lab.apply(manifest("wiki", "3", { auth }));
    expectCode(0, await lab.fleet.on("n2", "rollout", "undo", "wiki", "--to", "1", ...waiting));
    await requests.expectClosed();
    await lab.apply(manifest("wiki", "1"));
    await requests.untilOpen();
  });

  test("stays closed through the undo of the release that protected it", async () => {
    const project = (version: string, restriction: object = {}) => {
      const web = { image: lab.fleet.image, command: serve(version), stop_grace_period: "1s" };
      return { name: "notes", services: { web: { ...web, "x-hosts": [hostOf("notes", restriction)] } } };
    };
    expectCode(0, await apply(project("1"), ...waiting));
    const requests = requestsTo("notes");
    await requests.untilOpen();
    expectCode(0, await apply(project("2", { addresses: "192.0.2.0/24" }), ...waiting));
    await requests.reset();
    const undo = ["rollout", "undo", "-n", "notes", "--application", "notes", ...waiting];
    expectCode(0, await lab.fleet.on("n1", ...undo));
    await requests.expectClosed();
    expectCode(0, await apply(project("1"), ...waiting));
    await requests.untilOpen();
  });

  test("stays closed through a commit that also changes the version", async () => {
    const { fleet } = lab;
    const repository = new GitRepository(join(fleet.directory, "site"));
    const daemon = ["git", "daemon", "--export-all", `--listen=${switchAddress4}`];
    const server = Bun.spawn([...lab.asClient(...daemon, `--base-path=${fleet.directory}`)]);
    onTestFinished(() => server.kill());
    const commit = async (version: string, restriction = {}) =>
      (await repository.commit({ "a.yaml": JSON.stringify(manifest("site", version, restriction)) })).slice(
        0,
        12,
      );
    const shows = (text: string) =>
      waitFor(`gitops prints ${text}`, async () => {
        const { out, errors } = await fleet.on("n1", "gitops", "-n", "git");
        return new RegExp(text, "m").test(out + errors) || notYet(out + errors);
      });
    const first = await commit("1");
    const source = [`repository=git://${switchAddress4}/site`, `git-image=${registryHost}/git:1`];
    await fleet.text("n1", "add", "gitops", "-n", "git", "every=1s", ...source, "--timeout", "5m");
    await shows(`commit ${first} .* is applied$`);
    const requests = requestsTo("site");
    await requests.untilOpen();
    await shows(`commit ${await commit("1", { auth })} .* is applied$`);
    await requests.reset();
    await shows(`${await commit("broken")}[^]*site.example.org`);
    await requests.expectClosed();
    await commit("1");
    await requests.untilOpen();
    await fleet.text("n1", "delete", "gitops", "-n", "git", "--yes");
  });

  test("stays closed through kubectl's failed update and invalid Ingress", async () => {
    const labels = { app: "blog" };
    const object = (apiVersion: string, kind: string, spec: object, annotations = {}) =>
      JSON.stringify({ apiVersion, kind, metadata: { name: "blog", annotations }, spec });
    const workload = (version: string) => {
      const readinessProbe = { tcpSocket: { port: 80 }, periodSeconds: 1 };
      const containers = [{ name: "web", image: lab.fleet.image, command: serve(version), readinessProbe }];
      const template = { metadata: { labels }, spec: { containers, terminationGracePeriodSeconds: 1 } };
      return object("apps/v1", "Deployment", { selector: { matchLabels: labels }, template });
    };
    const ingress = (range?: string, pathType = "Prefix") => {
      const paths = [{ path: "/", pathType, backend: { service: { name: "blog", port: { number: 80 } } } }];
      const rules = [{ host: "blog.example.org", http: { paths } }];
      return object(
        "networking.k8s.io/v1",
        "Ingress",
        { rules },
        {
          "nginx.ingress.kubernetes.io/ssl-redirect": "false",
          "nginx.ingress.kubernetes.io/whitelist-source-range": range,
        },
      );
    };
    const kubectl = (...objects: string[]) =>
      run(
        [binaryPath, "kubectl", "apply", "-f", "-"],
        { ...lab.fleet.environment("n2"), HOME: lab.fleet.directory },
        objects.join("\n"),
      );
    const service = object("v1", "Service", { selector: labels, ports: [{ port: 80 }] });
    expectCode(0, await kubectl(workload("1"), service, ingress()));
    const requests = requestsTo("blog");
    await requests.untilOpen();
    expectCode(0, await kubectl(ingress("192.0.2.0/24")));
    await requests.reset();
    expectCode(1, await kubectl(workload("broken"), ingress()), "blog.example.org");
    await kubectl(ingress("192.0.2.0/24", "Typo"));
    expectCode(0, await kubectl(workload("1"), ingress("192.0.2.0/24")));
    await requests.expectClosed();
    await waitFor("the Ingress alone can change", async () => {
      const { code, errors } = await kubectl(ingress());
      return code === 0 || notYet(errors);
    });
    await requests.untilOpen();
  });

  test("is not reported as protected while an ingress is cut off", async () => {
    const { fleet } = lab;
    const shop = (restriction = {}) => ({ ...manifest("shop", "1", restriction), replicas: 3 });
    await lab.apply(shop());
    const requests = requestsTo("shop");
    await requests.untilOpen();
    await fleet.lab("cut", "n3");
    await fleet.untilDead("n1", "n3");
    await fleet.inspect("n1", "shop");
    expectCode(1, await apply(shop({ users })), "n3");
    expect(JSON.stringify((await fleet.inspect("n1", "shop")).spec)).toContain("ann:");
    expectCode(1, await apply(shop({ users })), "n3");
    await fleet.lab("heal");
    await waitFor("the repeated apply succeeds", async () => {
      const { code, errors } = await apply(shop({ users }));
      return code === 0 || notYet(errors);
    });
    await requests.reset();
    await fleet.untilAllAlive();
    await requests.expectClosed();
  });

  test("stays closed while the fleet is restored from a backup", async () => {
    const { fleet } = lab;
    const [file, passphrase] = [join(fleet.directory, "backup"), join(fleet.directory, "passphrase")];
    const directory = ["--data-dir", fleet.dataDirectory("n1"), "--passphrase-file", passphrase];
    await Bun.write(passphrase, "an example of a passphrase");
    await lab.apply(manifest("vault", "1"));
    const requests = requestsTo("vault", ["n1"]);
    await requests.untilOpen();
    await lab.apply(manifest("vault", "1", { auth }));
    await requests.reset();
    await fleet.text("n1", "backup", file, ...directory);
    await fleet.lab("kill", ...fleet.machines);
    rmSync(fleet.dataDirectory("n1"), { recursive: true });
    await lab.start("n1");
    await fleet.text("n1", "down");
    for (const name of readdirSync(fleet.dataDirectory("n1")))
      rmSync(join(fleet.dataDirectory("n1"), name), { recursive: true });
    await fleet.lab(
      ...["exec", "n1", "--", "muster", "up", "--detach", "--config", "/dev/null", "--restore", file],
      ...["--name", "n1", "--listen", `${addressOf("n1")}:7440`, ...directory, ...stretchedTimers],
      ...["--cgroup-parent", `/muster-${fleet.name}/n1`, "--plain-http-registry", registryHost],
      ...["--registry-mirror", `docker.io=${registryHost}`],
    );
    await fleet.untilExactly("n1", "vault", 1);
    await requests.expectClosed();
    await waitFor("the protection alone can be removed", async () => {
      const { code, errors } = await apply(manifest("vault", "1"));
      return code === 0 || notYet(errors);
    });
    await requests.untilOpen();
  });
});
