/** Public and private ports, from the command line to the stored spec. */
import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { versionTag } from "../../model/deployment/spec-version.ts";
import { exposuresOf } from "../../model/network/exposure.ts";
import { confined } from "../../model/permissions/confinement.ts";
import { openObjectStore } from "../../kubernetes/objects/object-store.ts";
import { round } from "../../addons/gitops/round.ts";
import { CensusState } from "../../core/routing/census.ts";
import { unconfirmedMachine } from "../../model/fleet/protocol.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { defined } from "../../model/assert.ts";

let node: MemoryNode;
let client: MusterClient;
beforeAll(async () => {
  node = await createMemoryNode({ images: ["other", "crash-after"] });
  client = new MusterClient(node.socketPath);
});
afterAll(() => node.close());

async function succeeds(words: string, input?: string): Promise<string> {
  const { code, out, errors } = await node.muster(words, input);
  // A plan with changes exits with 5.
  expect(code, errors).toBeOneOf(words.startsWith("plan") ? [0, 5] : [0]);
  return out + errors;
}

const manifest = (name: string, ports: string, more = "image: web") =>
  `{name: ${name}, ports: [${ports}], ${more}}`;
const apply = (text: string) => succeeds("apply --wait -f -", text);
const view = (name: string, namespace = "default") => client.inspect({ namespace, name });
const clientsOf = async (name: string, namespace?: string) =>
  Object.fromEntries(exposuresOf((await view(name, namespace)).spec));

/** Runs `steps` while the agent and its clients see a machine with protocol 6. */
async function duringUpgrade(steps: () => Promise<unknown>): Promise<void> {
  const old = (await node.agent.fleet.nodes()).map((one) => ({ ...one, name: "old", protocol: 6 }));
  const spies = [
    spyOn(node.agent.fleet, "nodes").mockImplementation(() => old as never),
    spyOn(node.agent.discovery, "behind").mockImplementation((version) => (version > 6 ? ["old"] : [])),
  ];
  await steps().finally(() => spies.forEach((one) => one.mockRestore()));
}

describe("a new port", () => {
  test("is private, and only the first plan and apply give the text that opens it", async () => {
    const text = manifest("db", '"5432:5432", "443:443", "127.0.0.1:9000:9000"');
    const hint =
      'public port 443; private port 5432; to admit clients from the Internet, write "0.0.0.0:5432:5432"';
    expect(await succeeds("plan -f -", text)).toContain(hint);
    expect(await apply(text)).toContain(hint);
    expect(await apply(text)).toContain("public port 443; private port 5432\n");
    expect(await succeeds("ps")).toContain("443(public),5432(private),127.0.0.1:9000");
    expect(await succeeds("inspect db")).toContain("5432:5432/tcp, private");
    expect(await succeeds("net")).toContain("default/db publishes 443 (public), 5432 (private)");
    expect(await succeeds("run --name flag -p 53:53/udp -p 54:54 web")).toContain(
      "write -p 0.0.0.0:53:53/udp -p 0.0.0.0:54:54\n",
    );
  });

  test("of a one-off run has the text that opens it", async () => {
    const { errors } = await node.muster("run --rm -p 5500:1 --entrypoint exit web -- 0");
    expect(errors).toContain(
      "private port 5500; to admit clients from the Internet, write -p 0.0.0.0:5500:1",
    );
  });

  test("keeps each statement through an export", async () => {
    const ports =
      '"private:80:80", "[::]:auto:81", {container: 82, published: 8082, direct: true, public: true}';
    const alias = "aliases: [{name: a, ports: [{port: 83, published: [30083], public: true}]}]";
    await apply(manifest("forms", ports, `image: web, ${alias}`));
    const clients = {
      "80/tcp": "private",
      "auto:81/tcp": "public",
      "8082/tcp": "public",
      "30083/tcp": "public",
    } as const;
    expect(await clientsOf("forms")).toEqual(clients);
    expect(await apply(await succeeds("inspect forms --manifest"))).toContain("unchanged");
    await succeeds("delete forms --yes --wait");
  });

  test.each([
    ['"public:1:1"', "0.0.0.0 makes a port public"],
    ["{container: 1, public: true}", "is not published"],
    ["{container: 1, published: 1, local: true, public: true}", "both public and local"],
    ["{container: 1, published: 1, address: 192.0.2.7, public: false}", "cannot be private"],
    ['"169.254.1.1:5433:1"', "has an address of the link between replicas and their node"],
    [
      '"private:1:1"], aliases: [{name: a, ports: [{port: 1, published: [1], public: true}]}',
      "both public and private",
    ],
  ])("is refused as %s", async (ports, reason) => {
    expect((await node.muster("apply -f -", manifest("odd", ports))).errors).toContain(reason);
  });

  test("of a Compose file follows host_ip and x-muster-public", async () => {
    const path = join(node.directory, "compose.yaml");
    const ports = '"7001:1", "0.0.0.0:7002:2", {target: 3, published: 80, x-muster-public: false}, "4"';
    writeFileSync(path, `{name: shop, services: {web: {image: web, ports: [${ports}]}}}`);
    const output = await succeeds(`apply -f ${path}`);
    expect(output).toContain('write "0.0.0.0:7001:1", "0.0.0.0::4"\n');
    expect(output).not.toContain("ignored");
    expect(await clientsOf("web", "shop")).toEqual({
      "7001/tcp": "private",
      "7002/tcp": "public",
      "80/tcp": "private",
      "auto:4/tcp": "private",
    });
  });

  test("in a Compose range is shown as a range, and the printed text opens all of it", async () => {
    const file = (port: string) => `{name: calls, services: {turn: {image: web, ports: [${port}]}}}`;
    const opened = '"0.0.0.0:7100-7109:100-109/udp"';
    expect(await apply(file('"7100-7109:100-109/udp"'))).toContain(
      `private ports 7100-7109/udp; to admit clients from the Internet, write ${opened}\n`,
    );
    await apply(file(opened));
    expect(await succeeds("ps -n calls")).toContain(" 7100-7109/udp(public) ");
    const { errors } = await node.muster("plan -f -", file('"private:7100:100"'));
    expect(errors).toContain("x-muster-public: false in the long syntax");
  });

  test.each([
    ["NodePort", "", "private"],
    ["NodePort", 'muster/public: "true"', "public"],
    ["LoadBalancer", "", "public"],
    [
      "LoadBalancer",
      'muster/public: "false", service.beta.kubernetes.io/azure-load-balancer-internal: "true"',
      "private",
    ],
  ] as const)("of a %s Service with {%s} is %s", async (type, annotations, clients) => {
    const objects = [
      "{apiVersion: apps/v1, kind: Deployment, metadata: {name: api}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: web}]}}}}",
      `{apiVersion: v1, kind: Service, metadata: {name: api, annotations: {${annotations}}}, spec: {type: ${type}, selector: {a: b}, ports: [{port: 6000, nodePort: 30600}]}}`,
    ].join("\n---\n");
    await succeeds("apply -n k -f -", objects);
    expect(new Set(Object.values(await clientsOf("api", "k")))).toEqual(new Set([clients]));
    expect(await succeeds("plan -n k -f -", objects)).toContain("0 to change");
  });
});

test("a LoadBalancer's port is public on the workload that its selector switches to, from the first write", async () => {
  const workload = (name: string) =>
    `{apiVersion: apps/v1, kind: Deployment, metadata: {name: ${name}}, spec: {selector: {matchLabels: {a: ${name}}}, template: {metadata: {labels: {a: ${name}}}, spec: {containers: [{name: a, image: web}]}}}}`;
  const service = (name: string) =>
    `{apiVersion: v1, kind: Service, metadata: {name: lb}, spec: {type: LoadBalancer, selector: {a: ${name}}, ports: [{port: 6500}]}}`;
  await succeeds("apply -n s -f -", [workload("blue"), workload("green"), service("blue")].join("\n---\n"));
  await succeeds("apply -n s -f -", service("green"));
  expect(await clientsOf("green", "s")).toMatchObject({ "6500/tcp": "public" });
  expect(await succeeds("events green -n s")).not.toContain("port 6500/tcp public");
});

test("an annotation opens the node port of a workload with host access", async () => {
  const service = (annotations: string) =>
    `{apiVersion: v1, kind: Service, metadata: {name: h, annotations: {${annotations}}}, spec: {type: NodePort, selector: {a: h}, ports: [{port: 1, nodePort: 30700}]}}`;
  const workload =
    "{apiVersion: apps/v1, kind: Deployment, metadata: {name: h}, spec: {selector: {matchLabels: {a: h}}, template: {metadata: {labels: {a: h}}, spec: {hostPID: true, containers: [{name: a, image: web}]}}}}";
  await succeeds("apply -n h -f -", `${workload}\n---\n${service("")}`);
  const store = openObjectStore(client, console.error);
  const key = { namespace: "h", kind: "Service", name: "h" };
  await store.write(key, (current) => {
    const { object } = defined(current, "the Service");
    return {
      object: { ...object, metadata: { ...object.metadata, annotations: { "muster/public": "true" } } },
    };
  });
  await store.close();
  expect(await clientsOf("h", "h")).toEqual({ "30700/tcp": "public" });
});

describe("a port from before the upgrade", () => {
  test("is public during the upgrade, whatever its file says, and private is refused", () =>
    duringUpgrade(async () => {
      expect(await apply(manifest("old", '"6001:1"'))).toContain(
        "public port 6001; no port is private while",
      );
      expect(await apply(manifest("old", '"0.0.0.0:6001:1"'))).toContain("unchanged");
      expect(await succeeds("plan -f -", manifest("old", '"0.0.0.0:6001:1"'))).toContain("1 unchanged");
      const { errors } = await node.muster("apply -f -", manifest("old", '"private:6001:1"'));
      expect(errors).toContain("old has a private port, and old runs an earlier release");
      expect((await view("old")).spec.exposure).toBeUndefined();
      expect(await succeeds("ps")).not.toContain("public since before the upgrade");
    }));

  test("stays public and a problem through later applies, which succeed", async () => {
    const tag = versionTag(await view("old"));
    expect(await succeeds("plan -f -", manifest("old", '"6001:1"'))).toContain("1 unchanged");
    expect(await apply(manifest("old", '"6001:1"'))).toContain("unchanged");
    expect(versionTag(await view("old"))).toBe(tag);
    await apply(manifest("old", '"6001:1", "6002:2"', "image: other"));
    expect(await clientsOf("old")).toEqual({ "6001/tcp": "kept", "6002/tcp": "private" });
    await waitFor("the problem", async () =>
      (await succeeds("ps")).includes('apply "0.0.0.0:6001:1" or "private:6001:1"'),
    );
  });

  test("is no problem for the API and the metrics, so no alert fires for a healthy service", async () => {
    const read = async (path: string) =>
      (await fetch(`http://muster/${path}`, { unix: node.socketPath })).text();
    expect(await read("v1/deployments/default/old")).toContain('"troubles":[]');
    expect(await read("metrics")).toMatch(/^muster_deployment_well\{.*"old".*\} 1$/m);
    expect(await succeeds("ps")).toContain("ok; problem: public since before the upgrade");
    expect(await succeeds("inspect old")).toContain("public since before the upgrade");
  });

  test("follows a statement without a new replica, and no rollback opens it again", async () => {
    const before = await view("old");
    const text = manifest("old", '"private:6001:1", "6002:2"', "image: other");
    expect(await succeeds("plan -f -", text)).toContain(
      "port 6001/tcp: public since an earlier release -> private",
    );
    await apply(text);
    const after = await view("old");
    expect(after.replicas.map(({ promise }) => promise)).toEqual(
      before.replicas.map(({ promise }) => promise),
    );
    expect(versionTag(after)).not.toBe(versionTag(before));
    expect(await succeeds("events old")).toContain("port 6001/tcp private");
    await succeeds("rollout undo old --wait");
    expect(await clientsOf("old")).toEqual({ "6001/tcp": "private" });
  });
});

test("a renamed service takes over a port from before the upgrade", async () => {
  const release = (name: string) =>
    succeeds("apply --wait --prune --application a -n m -f -", manifest(name, '"6601:1"'));
  await duringUpgrade(() => release("first"));
  expect(await release("second")).toContain("public port 6601");
  expect(await clientsOf("second", "m")).toEqual({ "6601/tcp": "kept" });
});

test("a port from before the upgrade stays public under GitOps until a commit says private", async () => {
  const folder = join(node.directory, "git");
  const self = { namespace: "git", name: "gitops" };
  const follow = async (commit: string, port: string, image: string) => {
    await Bun.write(join(folder, "compose.yaml"), `{services: {web: {image: ${image}, ports: [${port}]}}}`);
    const running = { client, self, values: {}, signal: new AbortController().signal, log() {} };
    await round(running, async () => ({ commit, subject: "change", folder }));
    const { spec } = await view("web", "git");
    return [mainContainer(spec.template).image, exposuresOf(spec).get("6701/tcp")];
  };
  await duringUpgrade(() => follow("1", '"6701:1"', "web"));
  expect(await follow("1", '"6701:1"', "web")).toEqual(["web", "kept"]);
  expect(await follow("2", '"6701:1"', "other")).toEqual(["other", "kept"]);
  const stated = "{target: 1, published: 6701, x-muster-public: false}";
  expect(await follow("3", stated, "other")).toEqual(["other", "private"]);
});

test("a client of 0.5.0, which drops the prefix 0.0.0.0, cannot change the clients of a port", async () => {
  await apply(manifest("skew", '"0.0.0.0:6801:1"'));
  const { exposure: _exposure, ...spec } = (await view("skew")).spec;
  const put = async (headers: Record<string, string>) => {
    const request = { unix: node.socketPath, method: "PUT", headers, body: JSON.stringify(spec) };
    return (await fetch("http://muster/v1/deployments/default/skew", request)).text();
  };
  expect(await put({ "muster-protocol": "6" })).toContain(
    "would make the port 6801/tcp of default/skew private",
  );
  expect(await clientsOf("skew")).toEqual({ "6801/tcp": "public" });
  expect(await put({})).toContain('"changed":true');
  expect(await put({ "muster-protocol": "6" })).toContain('"changed":false');
});

test("with partial views, a deployment with a port is updated before a census confirms the upgrade", async () => {
  const partial = await createMemoryNode({ viewSize: 8, images: ["other"] });
  const spy = spyOn(CensusState.prototype, "behind").mockImplementation((version) =>
    version > 6 ? [unconfirmedMachine] : [],
  );
  try {
    for (const image of ["web", "other"]) {
      const { code, errors } = await partial.muster(
        "apply -f -",
        manifest("a", '"6901:1"', `image: ${image}`),
      );
      expect(code, errors).toBe(0);
    }
    expect((await partial.muster("ps")).out).toContain("6901(private)");
  } finally {
    spy.mockRestore();
    await partial.close();
  }
});

test("a rollback restores a removed public port, and closes a port that the newer version opened", async () => {
  await apply(manifest("back", '"0.0.0.0:6101:1", "6102:2"'));
  await apply(manifest("back", '"0.0.0.0:6102:2"', "image: other"));
  await succeeds("rollout undo back --wait");
  expect(await clientsOf("back")).toEqual({ "6101/tcp": "public", "6102/tcp": "private" });
});

test("the undo of a release closes the ports that it opened, and opens none", async () => {
  const release = (ports: string) =>
    succeeds("apply --wait --application app -n r -f -", manifest("app", ports));
  await release('"0.0.0.0:6201:1", "6202:2"');
  await release('"6201:1", "0.0.0.0:6202:2"');
  await succeeds("rollout undo --application app -n r --wait");
  expect(await clientsOf("app", "r")).toEqual({ "6201/tcp": "private", "6202/tcp": "private" });
});

test("an update that waits for a task closes a port at once, and opens none early", async () => {
  await apply(manifest("held", '"0.0.0.0:6301:1", "6302:2"'));
  const update = manifest("held", '"6301:1", "0.0.0.0:6302:2"', "image: other, after: {task: ended}");
  await succeeds("apply -f -", `{name: task, image: web, job: {}}\n---\n${update}`);
  expect((await view("held")).heldUpdate).toBeDefined();
  expect(await clientsOf("held")).toEqual({ "6301/tcp": "private", "6302/tcp": "private" });
});

test("plan and apply name the silent machines on which a closed port stays public", async () => {
  await apply(manifest("half", '"0.0.0.0:6351:1", "6352:2"'));
  const self = defined((await node.agent.fleet.nodes())[0], "the node");
  const others = [
    { name: "cut", status: "dead" },
    { name: "killed", status: "suspect" },
    { name: "gone", status: "left" },
  ] as const;
  const spy = spyOn(node.agent.fleet, "nodes").mockImplementation(
    () => [self, ...others.map((one) => ({ ...self, ...one }))] as never,
  );
  try {
    const closed = manifest("half", '"private:6351:1", "6352:2"');
    const text = "port 6351/tcp stays public on cut, killed until the fleet reaches the agent there";
    expect(await succeeds("plan -f -", closed)).toContain(text);
    expect(await apply(closed)).toContain(text);
    expect(await apply(manifest("half", '"0.0.0.0:6351:1", "6352:2"'))).not.toContain("stays public");
  } finally {
    spy.mockRestore();
  }
});

test("an editor may open an ordinary port, but not a privileged one", async () => {
  await apply(manifest("mail", '"25:25", "6401:1"'));
  const { spec } = await view("mail");
  const opens = (key: string) =>
    node.agent.deployments.declare(
      { ...spec, exposure: { [key]: "public" } },
      { createOnly: false, requestId: key, ...confined },
    );
  expect(await opens("25/tcp")).toMatchObject({ error: { code: "forbidden" } });
  expect(await opens("6401/tcp")).toMatchObject({ ok: true });
});

test.each([{ "5432": "public" }, { "0/tcp": "public" }, { "5432/tcp": "open" }])(
  "the API refuses the exposure %j",
  async (exposure) => {
    const spec = { ...(await view("db")).spec, exposure: exposure as never };
    await expect(client.declare(spec, { createOnly: false })).rejects.toThrow("the body is invalid");
  },
);

test("inspect shows the destinations of a deployment only if one is open", async () => {
  await apply("{name: closed, image: web}");
  await apply('{name: gateway, image: web, extraHosts: ["host:host-gateway"]}');
  expect(await succeeds("inspect closed")).not.toContain("reach:");
  expect(await succeeds("inspect gateway")).toMatch(/^reach: +machines$/m);
});
