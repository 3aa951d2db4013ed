/** Several replicas on a plain volume are refused, unless the deployment already has them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { muster } from "./command-line.ts";
import { agent, bootWorld, closeWorld, codeOf, world } from "./harness.ts";

beforeAll(() => bootWorld({ seed: 5, nodes: 3 }));
afterAll(closeWorld);

const split = /^1 .*cannot run \d replicas on the volume data.*shared: true.*perReplica: true.*cache: true/s;
const done = /^0 /;

async function run(words: string, input?: string): Promise<string> {
  const { code, out, errors } = await muster(words, input);
  return `${code} ${out}${errors}`;
}

const manifest = (name: string, fields: string, mount = ""): string =>
  `{name: ${name}, image: web, mounts: [{volume: data, target: /data, ${mount}}], ${fields}}`;
const apply = (...parts: Parameters<typeof manifest>) => run("apply -f - --wait", manifest(...parts));

function specOf(name: string, replicas: number): DeploymentSpec {
  const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
  return { namespace: "default", name, replicas, template: singleContainer({ image: "web", mounts }) };
}

test.each([
  "replicas: 2",
  "scale: {min: 1, max: 2, cpu: 50%}, resources: {cpuReservation: 0.1}",
  "job: {completions: 4, parallel: 2}",
])("apply and plan refuse %s on a plain volume, and write nothing", async (fields) => {
  const files = `{name: first, image: web}\n---\n${manifest("new", fields)}`;
  for (const command of ["plan", "apply"]) expect(await run(`${command} -f -`, files)).toMatch(split);
  expect(await run("ps")).not.toMatch(/first|new/);
});

test("run, the API and its dry run refuse several replicas on a plain volume", async () => {
  expect(await run("run web --name new -r 2 -v data:/data")).toMatch(split);
  const { deployments } = agent();
  const spec = specOf("new", 2);
  for (const request of [
    deployments.dryRun(spec),
    deployments.declare(spec, { requestId: "new", createOnly: false }),
  ])
    expect(codeOf(defined(await world.settle<Awaited<typeof request>>(request, 10_000), "a response"))).toBe(
      "conflict",
    );
});

test.each(["shared", "perReplica", "cache", "readOnly"])("%s allows several replicas", async (option) => {
  expect(await apply(option.toLowerCase(), "replicas: 2", `${option}: true`)).toMatch(done);
});

test("a deployment on every machine may have a plain volume", async () => {
  expect(await apply("agent", "place: {everywhere: true}")).toMatch(done);
});

test("scale and undo refuse to split the volume of one replica", async () => {
  expect(await apply("one", "")).toMatch(done);
  expect(await run("scale one 3")).toMatch(split);
  expect(await apply("one", "replicas: 3", "perReplica: true")).toMatch(done);
  expect(await run("rollout undo one")).toMatch(/^1 .*cannot return to version 1 with 3 replicas/);
  expect(await run("scale one 1 --wait")).toMatch(done);
  expect(await run("rollout undo one --wait")).toMatch(done);
});

test("a deployment that is split already keeps working, but gets no further replica or volume", async () => {
  const restored = await world.settle(
    agent().deployments.restore({ epoch: 1, spec: specOf("old", 3) }),
    10_000,
  );
  expect(restored?.ok).toBe(true);
  expect(await apply("old", "replicas: 3")).toMatch(done);
  expect(await apply("old", "replicas: 3, env: {A: b}")).toMatch(done);
  for (const words of ["rollout undo old", "restart old", "stop old", "scale old 3", "scale old 2"])
    expect(await run(`${words} --wait`)).toMatch(done);
  expect(await apply("old", "replicas: 3")).toMatch(done);
  expect(await apply("old", "replicas: 3", "perReplica: true")).toMatch(done);
  expect(await run("rollout undo old --wait")).toMatch(done);
  expect(await run("scale old 4")).toMatch(split);
  expect(await apply("old", "replicas: 4")).toContain("keeps the files of only one machine");
  const more = "{name: old, image: web, replicas: 3, mounts: [data:/data, logs:/logs]}";
  expect(await run("apply -f -", more)).toMatch(/^1 .*3 replicas on the volume logs/);
});

test.each([
  ["shared", "files", { "*/files": "photo" }],
  [
    "perReplica",
    "own",
    { "split-own/own": "photo", "split-own/own.0": undefined, "split-own/own.1": undefined },
  ],
])("adding %s does to the existing files what the refusal says", async (option, volume, expected) => {
  const file = (fields: string, mount: string): string =>
    `{name: split-${volume}, image: web, ${fields} mounts: [{volume: ${volume}, target: /data, ${mount}}]}`;
  const directories = async () => {
    const found = world.nodes.map(async ({ volumes }) =>
      (await volumes.list())
        .filter((one) => one.volume.split(".")[0] === volume)
        .map(
          (one) =>
            [
              `${one.owner.name ?? "*"}/${one.volume}`,
              volumes.files(one.owner.deployment, one.volume),
            ] as const,
        ),
    );
    return (await Promise.all(found)).flat();
  };
  expect(await run("apply -f - --wait", file("", ""))).toMatch(done);
  for (const [, files] of await directories()) files?.set("upload", "photo");
  expect(await run("apply -f - --wait", file("replicas: 2,", `${option}: true`))).toMatch(done);
  const uploads = (await directories()).map(([name, files]) => [name, files?.get("upload")]);
  expect(uploads.toSorted()).toEqual(Object.entries(expected));
});
