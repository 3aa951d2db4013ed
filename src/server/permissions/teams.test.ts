/**
 * Tests of isolation between teams: an editor cannot take ports or capacity from another team, or put content
 * into an operator's container.
 */
import { afterAll, describe, expect, spyOn, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { undeclaredVersion } from "../../model/deployment/update-order.ts";
import { defined } from "../../model/assert.ts";
import { machineIpv4 } from "../../model/network/address.ts";
import { Network } from "../../node/network/network.ts";
import { exitCodes } from "../../cli/terminal/failure.ts";

const node = await createMemoryNode({ nodes: 3 });
const root = userAt(node, rootCaller);
const editor = userAt(node, { name: "bob", role: "editor", namespaces: ["shop"] });
afterAll(async () => {
  await Promise.all([root, editor].map((user) => user.close()));
  await node.close();
});

const manifest = (name: string, more: object = {}): string =>
  JSON.stringify({ name, namespace: "shop", image: "web", ...more });

async function succeeds(user: User, text: string, input?: string): Promise<void> {
  const { code, errors } = await user.muster(text, input);
  expect(code, `${text}: ${errors}`).toBe(0);
}

/** Returns the error output of a command that must be refused. */
async function refusalOf(user: User, text: string, input?: string): Promise<string> {
  const { code, errors } = await user.muster(text, input);
  expect(code, `${text}: ${errors}`).toBe(1);
  return errors;
}

const apply = "apply -f - --wait";

describe("published ports", () => {
  const taken = (port: number): string => `port ${port}/tcp is taken by a deployment of another namespace`;

  /** Returns the deployment to which each machine routes the port. */
  function ownersOf(port: number): readonly (string | undefined)[] {
    return node.world.live.map(
      ({ routes }) =>
        [...routes.services.values()].find(({ ports }) => ports.some(({ published }) => published === port))
          ?.name,
    );
  }

  async function publishInBlog(name: string, port: number | string): Promise<void> {
    await succeeds(root, apply, manifest(name, { namespace: "blog", ports: [`${port}:80`] }));
  }

  test("an older deployment cannot add the port of a newer one, with or without replicas", async () => {
    await succeeds(editor, apply, manifest("older"));
    await publishInBlog("newer", 8081);
    for (const replicas of [1, 0]) {
      const file = manifest("older", { replicas, ports: ["8081:80"] });
      for (const text of ["plan -f -", "apply -f -"])
        expect(await refusalOf(editor, text, file)).toContain(taken(8081));
      for (const text of ["plan -f -", "apply -f -"])
        expect(await refusalOf(root, text, file)).toContain("taken by blog/newer");
    }
    expect(
      await refusalOf(editor, "apply -f -", manifest("idle", { replicas: 0, ports: ["8081:80"] })),
    ).toContain(taken(8081));
    expect(ownersOf(8081)).toEqual(Array(3).fill("blog/newer"));
  });

  test("a port on one address cannot be widened over another deployment's address", async () => {
    await succeeds(editor, apply, manifest("narrow", { ports: ["192.0.2.7:8082:80"] }));
    await publishInBlog("beside", "192.0.2.8:8082");
    expect(await refusalOf(editor, "apply -f -", manifest("narrow", { ports: ["8082:80"] }))).toContain(
      "192.0.2.8:8082/tcp is taken",
    );
  });

  test("every machine learns when an update claimed a port", async () => {
    await succeeds(editor, apply, manifest("grown"));
    await succeeds(editor, apply, manifest("grown", { ports: ["8087:80"] }));
    const { id, rollout } = await editor.client.inspect({ namespace: "shop", name: "grown" });
    await waitFor("all nodes have the port claim", () =>
      node.world.live.every(
        ({ agent }) =>
          agent?.endpointsDriver.current(id)?.endpoints?.portsClaimedMs?.[0] === rollout?.declaredMs,
      ),
    );
  });

  test("an editor cannot open a low port that an operator has published on loopback", async () => {
    await succeeds(root, apply, manifest("mail", { ports: ["127.0.0.1:25:25"] }));
    expect(await refusalOf(editor, "apply -f -", manifest("mail", { ports: ["25:25"] }))).toContain(
      "only an operator",
    );
  });

  test("an undo does not bring back a port that another deployment has claimed since", async () => {
    await succeeds(editor, apply, manifest("former", { ports: ["8083:80"] }));
    await succeeds(editor, apply, manifest("former"));
    await waitFor(
      "the port is free",
      async () =>
        (await root.muster("apply -f -", manifest("heir", { namespace: "blog", ports: ["8083:80"] })))
          .code === 0,
    );
    await waitFor("the port has its new owner", () => ownersOf(8083).every((name) => name === "blog/heir"));
    for (const text of ["rollout undo shop/former", "rollout undo shop/former --to 1"])
      expect(await refusalOf(editor, text)).toContain(taken(8083));
  });

  test("a stopped successor cannot start while its predecessor has the port", async () => {
    await succeeds(editor, apply, manifest("first", { ports: ["8084:80"] }));
    await succeeds(editor, "apply -f -", manifest("second", { replicas: 0, ports: ["8084:80"] }));
    await waitFor("the node follows the successor", async () =>
      (await editor.client.network("node")).nodes.some(({ heldPorts }) =>
        heldPorts.some(({ name }) => name === "second"),
      ),
    );
    expect(await refusalOf(editor, "scale shop/second 1")).toContain("taken by shop/first");
    await succeeds(editor, "delete shop/first");
    await succeeds(editor, "scale shop/second 1 --wait");
  });

  test("a single apply moves a port between two deployments, regardless of their order in the file", async () => {
    const file = (holder: string): string =>
      ["taker", "giver"]
        .map((name) => manifest(name, name === holder ? { ports: ["8085:80"] } : {}))
        .join("\n---\n");
    await succeeds(editor, apply, file("giver"));
    expect((await editor.muster("plan -f -", file("taker"))).code).toBe(exitCodes.changes);
    await succeeds(editor, apply, file("taker"));
    await waitFor("the port has moved", () => ownersOf(8085).every((name) => name === "shop/taker"));
  });

  test("an editor cannot publish a port on which a program of any machine listens", async () => {
    const { network, name, address } = node.world.node(3);
    network.foreignPorts.set("8086/tcp", "nginx (pid 71)");
    const onFirst = (port: string): string =>
      manifest("late", { ports: [`${port}:80`], place: { on: ["node=n1"] } });
    const itsAddress = `${address.replace(/:\d+$/, "")}:8086`;
    for (const [user, port] of [
      [editor, "8086"],
      [editor, itsAddress],
      [root, itsAddress],
    ] as const)
      expect(await refusalOf(user, "apply -f -", onFirst(port))).toContain(
        `is taken by nginx (pid 71) on ${name}`,
      );
    await succeeds(root, apply, onFirst("8086"));
    // Replicas reach a public port on every machine, and so would reach that program.
    expect(await refusalOf(editor, "apply -f -", onFirst("0.0.0.0:8086"))).toContain("is taken by nginx");
    await succeeds(editor, apply, onFirst("8086"));
  });

  test("an editor cannot open a program's port to replicas at an address that is on no interface", async () => {
    const { routes, address, network, name } = node.world.node(3);
    network.foreignPorts.set("8087/tcp", "postgres (pid 72)");
    // A machine behind NAT does not have its advertised address.
    const spy = spyOn(Network.prototype, "machineAddresses").mockReturnValue([]);
    const overlay = machineIpv4(defined(routes.place, "a block").block);
    try {
      for (const host of [overlay, address.replace(/:\d+$/, "")])
        for (const direct of [false, true]) {
          const ports = [{ address: host, published: 8087, container: 80, direct }];
          expect(await refusalOf(editor, "apply -f -", manifest("hole", { ports }))).toContain(
            `is taken by postgres (pid 72) on ${name}`,
          );
        }
    } finally {
      spy.mockRestore();
    }
  });
});

describe("a raised priority", () => {
  const important = (more: object = {}): string =>
    manifest("important", {
      replicas: 2,
      place: { priority: "high" },
      resources: { cpu: "100m", memory: "32Mi" },
      ...more,
    });
  const evicts = "could evict other deployments";

  test("lets an editor update and shrink the deployment, but grow it only under a quota", async () => {
    await succeeds(root, apply, important());
    const larger = { resources: { cpu: "100m", memory: "64Mi" } };
    for (const more of [
      { replicas: 3 },
      larger,
      { replicas: undefined, scale: { min: 1, max: 5, cpu: "70%" } },
    ])
      for (const text of ["plan -f -", "apply -f -"])
        expect(await refusalOf(editor, text, important(more))).toContain(evicts);
    expect(await refusalOf(editor, "scale shop/important 3")).toContain("a quota of replicas");
    await succeeds(editor, apply, important({ resources: { cpu: "100m", memory: "16Mi" } }));
    expect(await refusalOf(editor, "rollout undo shop/important --to 1")).toContain(evicts);

    await succeeds(root, "namespace quota shop --replicas 100");
    await succeeds(editor, "scale shop/important 3");
    expect(await refusalOf(editor, "apply -f -", important(larger))).toContain("a quota of memory");
    await succeeds(root, "namespace quota shop --none");
    await succeeds(editor, "apply -f -", important({ replicas: 4, place: {} }));
  });

  test("prevents an editor from increasing a job's parallelism or starting a run", async () => {
    const job = (parallel: number): string =>
      manifest("nightly", {
        place: { priority: "high" },
        job: { schedule: "0 3 1 1 *", completions: 4, parallel },
      });
    await succeeds(root, "apply -f -", job(1));
    expect(await refusalOf(editor, "apply -f -", job(2))).toContain(evicts);
    await expect(editor.client.beginRun({ namespace: "shop", name: "nightly" })).rejects.toThrow(evicts);
    await succeeds(editor, "restart shop/nightly");
  });

  test("lets an editor restart an unscheduled job only under a quota", async () => {
    await succeeds(root, apply, manifest("once", { image: "job", place: { priority: "high" }, job: {} }));
    expect(await refusalOf(editor, "restart shop/once")).toContain(evicts);
    await succeeds(root, "namespace quota shop --replicas 100");
    await succeeds(editor, "restart shop/once");
    await succeeds(root, "namespace quota shop --none");
  });

  test("prevents an editor from rolling back to a larger disk reservation", async () => {
    for (const diskReservation of ["2Gi", "1Gi"])
      await succeeds(
        root,
        apply,
        manifest("disk", { place: { priority: "high" }, resources: { diskReservation } }),
      );
    expect(await refusalOf(editor, "rollout undo shop/disk --to 1")).toContain("a larger disk reservation");
  });

  test("prevents an editor from rolling back to a larger reservation under the same limit", async () => {
    const reserving = (memory: string): string =>
      manifest("reserving", {
        place: { priority: "high" },
        resources: { memory: "64Mi", memoryReservation: memory },
      });
    await succeeds(root, apply, reserving("32Mi"));
    await succeeds(root, apply, reserving("16Mi"));
    expect(await refusalOf(editor, "rollout undo shop/reserving --to 1")).toContain("a quota of memory");
    await succeeds(root, apply, reserving("48Mi"));
    await succeeds(editor, "rollout undo shop/reserving --to 1");
  });
});

describe("configs of an operator's deployment", () => {
  const using = (config: string): object => ({ files: [{ path: "/script", from: config }] });

  async function expectReserved(config: string, user: string): Promise<void> {
    for (const verb of ["set", "rm"])
      expect(await refusalOf(editor, `config ${verb} ${config} -n shop`, "editor")).toContain(
        `${user} uses the config`,
      );
  }

  test("an editor cannot change a config that only a held update uses", async () => {
    await succeeds(root, "config set next -n shop", "operator");
    await succeeds(root, apply, manifest("tool"));
    const { spec } = await root.client.inspect({ namespace: "shop", name: "tool" });
    const containers = spec.template.containers.map((one) => ({
      ...one,
      privileged: true as const,
      files: [{ path: "/script", from: "next", mode: 0o644 }],
    }));
    await root.client.declare(
      { ...spec, after: { "shop/absent": "ended" }, template: { ...spec.template, containers } },
      { createOnly: false, afterVersions: { "shop/absent": undeclaredVersion } },
    );
    await expectReserved("next", "the held update of shop/tool");
    expect((await editor.muster("exec shop/tool exit 0")).errors).toContain(
      "the held update of shop/tool has host access",
    );
  });

  test("an editor cannot change a config that only an earlier version uses", async () => {
    await succeeds(root, "config set earlier -n shop", "operator");
    await succeeds(root, apply, manifest("vpn", { privileged: true, ...using("earlier") }));
    await succeeds(root, apply, manifest("vpn"));
    await expectReserved("earlier", "version 1 of shop/vpn");
    await succeeds(editor, "config set unused -n shop", "editor");
  });
});

test("listings do not select the nodes of another team's namespace, and stats needs no -n", async () => {
  const { client } = editor;
  const other = { namespace: "blog", limit: 9 };
  for (const list of [
    () => client.listNodes(other),
    () => client.promises("fleet", other),
    () => client.allVolumes(other),
    () => client.verifyEvents({ namespace: "blog", name: "newer" }, {}),
  ])
    expect(await list().catch(String)).toContain("no access to the namespace blog");
  expect((await client.usage("fleet", other)).nodes).toEqual([]);
  await succeeds(editor, "stats");
});

test("an editor's prediction counts the reservations of other teams, and shows none of their names", async () => {
  const place = { on: ["runs!=shop/modest", "runs!=blog/hidden-peer"] };
  const rival = {
    namespace: "blog",
    replicas: 2,
    place: { ...place, perNode: 1 },
    resources: { cpu: "10m" },
  };
  await succeeds(editor, apply, manifest("modest"));
  await succeeds(root, apply, manifest("hidden-rival", rival));
  const job = { job: { schedule: "0 0 1 6 *" }, namespace: "blog", resources: { memory: "7Mi" } };
  await succeeds(root, apply, manifest("hidden-job", job));
  const placement = await editor.client.placement();
  expect(placement.nodes.flatMap(({ nextRuns }) => nextRuns)).toContainEqual(
    expect.objectContaining({ images: [], resources: expect.objectContaining({ memoryBytes: 7 * 2 ** 20 }) }),
  );
  expect(JSON.stringify(placement)).not.toMatch(/hidden|blog/);
  const rivals = placement.nodes
    .flatMap(({ replicas }) => replicas)
    .filter(({ resources }) => resources.cpuMillis === 10);
  expect(rivals).toMatchObject(Array(2).fill({ images: [], place: { on: ["runs!=shop/modest"] } }));
  expect((await editor.muster("ps --json")).out).toContain(
    "cannot share a machine with a deployment of another namespace",
  );
});
