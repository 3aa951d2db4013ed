/**
 * Kubernetes objects during and after an upgrade from the base release. The fleet began with 0.3.0, so most workloads
 * have that release's translation. The tests are consecutive steps.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { version } from "../../package.json";
import type { DeploymentView } from "../../src/model/views.ts";
import { canRun } from "../integration/machine-needs.ts";
import { missingKubernetesClients, toolsPath } from "../kubernetes-clients.ts";
import { baseRelease, releases } from "../releases/releases.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease } from "./release-programs.ts";
import { canReplicate, labOf } from "./replicated-lab.ts";
import { claimWithUser, namespaceObjects } from "./upgraded-objects.ts";

const subject = "Kubernetes objects in an upgrade of the fleet";
const stateful = ["sts/plain", "sts/copied", "deploy/files", "deploy/db", "deploy/bound"];
const withData = ["plain/0", "copied", "files", "db", "bound", "chart"];
/** The deployments whose containers must keep running. */
const untouched = ["plain", "files", "bound", "chart", "manual", "web", "host", "working", "ticking"];
const replicated = ["copied", "db"];

let release: string;
let fleet: Fleet;
let before: Awaited<ReturnType<typeof state>>;

const pathOf = (name: string): string => join(fleet.directory, name);
const environment = (machine: string) => ({
  ...fleet.environment(machine),
  PATH: toolsPath,
  HOME: fleet.directory,
});
const command = (program: string, words: string, machine = "n1") =>
  mustRun([program, ...words.split(" ")], environment(machine));
const helm = (program: string, machine?: string) =>
  command(program, `kubectl --run helm upgrade --install chart ${pathOf("chart")}`, machine);
const containersOf = (names: readonly string[]) =>
  names.flatMap((name) => fleet.containers(name)).map(({ container, pids }) => `${container} ${pids[0]}`);

async function write(name: string, objects: readonly object[]): Promise<string> {
  await Bun.write(
    pathOf(name),
    objects.map((one) => `---\n${Bun.YAML.stringify(JSON.parse(JSON.stringify(one)), null, 2)}\n`).join(""),
  );
  return pathOf(name);
}

async function applyAgain(program: string, machine: string): Promise<void> {
  await command(program, `apply -f ${pathOf("all.yaml")}`, machine);
  await command(program, `kubectl apply -f ${pathOf("all.yaml")}`, machine);
  await helm(program, machine);
}

function views(): Promise<readonly DeploymentView[]> {
  return waitFor("all leaders respond", async () => {
    const all = await fleet.json<DeploymentView[]>("n1", "ps");
    return all.every(({ freshness }) => freshness.source === "steward") ? all : undefined;
  });
}

async function state() {
  const kept = (await views()).filter(({ name }) => !name.startsWith("new-"));
  return {
    containers: containersOf([...untouched, ...replicated]),
    hashes: kept.map(({ name, templateHash }) => `${name} ${templateHash}`),
    runs: (await inPod("working", "cat /data/runs")).trim().split("\n").toSorted(),
  };
}

function inPod(pod: string, script: string): Promise<string> {
  return waitFor(`${pod} runs a command`, async () => {
    const { code, out, errors } = await fleet.on("n1", "exec", pod, "--", "sh", "-c", script);
    return code === 0 ? out : notYet(errors);
  });
}

const fill = (pod: string) => inPod(pod, `echo ${pod} | busybox tee /data/kept`);

async function expectData(pods: readonly string[]): Promise<void> {
  for (const pod of pods) expect(await inPod(pod, "cat /data/kept || echo lost")).toBe(`${pod}\n`);
}

async function install(machine: string, program: string, expected = version): Promise<void> {
  await fleet.text(machine, "down", "--keep");
  await waitFor(`the agent of ${machine} has exited`, () => fleet.agentPids(machine).length === 0);
  await labOf(fleet).startAgent(machine, program);
  await fleet.untilVersion(machine, expected);
  await views();
}

async function expectReplaced(names: readonly string[], program: string, words: string, machine?: string) {
  const old = new Set(containersOf(names));
  await command(program, words, machine);
  await waitFor(`${words} has replaced the containers`, () => {
    const now = containersOf(names);
    return (now.length === old.size && !now.some((one) => old.has(one))) || notYet(now.join());
  });
}

const isSkipped = !isLong || !canReplicate(subject) || !canRun(subject, missingKubernetesClients());

describe.skipIf(isSkipped)(subject, () => {
  beforeAll(async () => {
    // Earlier releases had no Kubernetes objects.
    const [first, ...later] = releases.filter(({ protocol }) => protocol >= 4);
    const outdated = await buildRelease(first);
    release = await buildRelease();
    fleet = await Fleet.up("kupg", 3, { programs: { n1: outdated, n2: outdated, n3: outdated } });
    await write("chart/Chart.yaml", [{ apiVersion: "v2", name: "chart", version: "1.0.0" }]);
    await write("chart/templates/all.yaml", claimWithUser("chart"));
    await command(outdated, `apply -f ${await write("all.yaml", namespaceObjects(fleet.directory, 1))}`);
    await helm(outdated);
    for (const pod of [...withData, "plain/1", "manual"]) await fill(pod);
    await write("all.yaml", namespaceObjects(fleet.directory, 2));
    await applyAgain(outdated, "n1");
    await fleet.untilExactly("n1", "plain", 1);
    await inPod("working", "grep ticking /data/runs && grep finished /data/runs");
    for (const next of later)
      for (const machine of fleet.machines) await install(machine, await buildRelease(next), next.version);
    before = await state();
    expect(before.runs).toEqual(["finished", "ticking", "working"]);
    for (const name of untouched) expect(containersOf([name]), name).not.toBeEmpty();
  });
  afterAll(async () => fleet?.down());

  test("both CLIs write through both agents of a mixed fleet, and restart nothing", async () => {
    await install("n1", binaryPath);
    await applyAgain(binaryPath, "n1");
    await applyAgain(release, "n1");
    await applyAgain(binaryPath, "n2");
    expect(await state()).toEqual(before);
  });

  test("a workload of the base release keeps its template, and both CLIs can delete its pod", async () => {
    await command(release, `kubectl apply -f ${await write("mixed.yaml", claimWithUser("new-mixed"))}`);
    await fill("new-mixed");
    const { templateHash } = await fleet.inspect("n1", "new-mixed");
    await command(binaryPath, `kubectl apply -f ${pathOf("mixed.yaml")}`);
    for (const [program, machine] of [
      [release, "n1"],
      [binaryPath, "n1"],
      [binaryPath, "n2"],
    ] as const) {
      await expectReplaced(["new-mixed"], program, "kubectl delete pod new-mixed-0", machine);
      await expectData(["new-mixed"]);
    }
    expect(await fleet.inspect("n1", "new-mixed")).toMatchObject({ templateHash });
  });

  test("deleting a claim in a mixed fleet deletes its data", async () => {
    for (const verb of ["delete", "apply"])
      await command(binaryPath, `kubectl ${verb} -f ${pathOf("mixed.yaml")}`);
    expect(await inPod("new-mixed", "cat /data/kept || echo deleted")).toBe("deleted\n");
  });

  test("the upgraded machine goes back", async () => {
    await install("n1", release, baseRelease.version);
    await applyAgain(release, "n1");
    expect(await state()).toEqual(before);
    for (const { log } of await fleet.status()) expect(await Bun.file(log).text()).not.toContain("quarantin");
  });

  test("the upgrade of all machines and the next apply restart nothing", async () => {
    for (const machine of ["n3", "n1", "n2"]) await install(machine, binaryPath);
    expect(await state()).toEqual(before);
    await applyAgain(binaryPath, "n1");
    await expectData(withData);
    expect(await state()).toEqual(before);
  });

  test.each(["restart", "undo"])("rollout %s keeps the data", async (verb) => {
    const names = stateful.map((one) => one.replace(/.*\//, ""));
    await expectReplaced(names, binaryPath, `kubectl rollout ${verb} ${stateful.join(" ")}`);
    await expectData(withData);
  });

  test("a pod that 0.3.0 scaled away keeps its data, despite whenScaled: Delete", async () => {
    await command(binaryPath, "kubectl scale sts/plain --replicas=2");
    await expectData(["plain/1"]);
  });

  test("the pending OnDelete update starts with the deletion of the pod", async () => {
    expect(await inPod("manual", "echo $VERSION")).toBe("1\n");
    await expectReplaced(["manual"], binaryPath, "kubectl delete pod manual-0");
    expect(await inPod("manual", "echo $VERSION $(cat /data/kept)")).toBe("2 manual\n");
  });

  test("deleting the objects with muster and applying them again keeps the data", async () => {
    await command(binaryPath, `delete -f ${pathOf("all.yaml")} --yes --wait`);
    const objects = namespaceObjects(fleet.directory, 2).filter(({ kind }) => kind !== "NetworkPolicy");
    await command(binaryPath, `apply -f ${await write("all.yaml", objects)}`);
    await expectData([...withData, "manual"]);
  });
});
