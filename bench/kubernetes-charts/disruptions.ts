/** Drains machines, and cuts their power. */
import assert from "node:assert/strict";
import { untilCurrent } from "../../test/e2e/replicated-lab.ts";
import { checkWrites, pausePublishing } from "./clients.ts";
import { eventually, type Cluster } from "./cluster.ts";
import { members, pagesOf, untilReplicated, withOneMemberDown } from "./nats.ts";
import { workloads } from "./releases.ts";

export async function untilReady(cluster: Cluster): Promise<void> {
  await cluster.fleet.untilAllAlive();
  await eventually("all workloads are ready", async () => {
    const table = await cluster.api.kubectl("get deployments,statefulsets,pods --no-headers");
    assert.deepEqual(
      table.split("\n").filter((line) => line !== "" && !/ (\d+)\/\1 /.test(line)),
      [],
    );
  });
  await untilCurrent(cluster.fleet, "postgres");
}

/** Returns two machines that together run PostgreSQL, Prometheus and at least one NATS server. */
function victims(cluster: Cluster): readonly string[] {
  const machines = ["postgres", "prometheus-server", "nats"].flatMap((name) =>
    cluster.fleet.containers(name).map(({ machine }) => machine),
  );
  return [...new Set(machines)].slice(0, 2);
}

function describe(cluster: Cluster, machine: string): string {
  const names = workloads.filter((name) =>
    cluster.fleet.containers(name).some((one) => one.machine === machine),
  );
  return names.join(", ");
}

export async function loseSingleMachines(cluster: Cluster): Promise<void> {
  await cluster.syncData("deployment/prometheus-server", "prometheus-server");
  for (const machine of victims(cluster)) {
    console.log(`  ${machine} loses power, with ${describe(cluster, machine)}`);
    await cluster.lab.kill(machine);
    await checkWrites(cluster);
    await cluster.lab.start(machine);
    await untilReady(cluster);
    await untilReplicated(cluster);
  }
}

/** Drains two machines at once, so that only the disruption budget keeps two NATS servers up. */
export async function drain(cluster: Cluster): Promise<void> {
  const machines = victims(cluster);
  const daemons = () =>
    cluster.fleet.containers("prometheus-prometheus-node-exporter").map(({ container }) => container);
  const before = daemons();
  assert.equal(before.length, cluster.fleet.machines.length);
  for (const machine of machines) {
    console.log(`  ${machine} is drained, with ${describe(cluster, machine)}`);
    await cluster.muster("node", "cordon", machine);
  }
  await withOneMemberDown(cluster, () =>
    Promise.all(machines.map((one) => cluster.muster("node", "drain", one, "--move-data", "--timeout=10m"))),
  );
  assert.deepEqual(daemons(), before, "the drain stopped a pod of a DaemonSet");
  for (const machine of machines) {
    assert.equal(describe(cluster, machine), "");
    await cluster.muster("node", "uncordon", machine);
  }
}

/** NATS 2.9 acknowledges a message before syncing it, so only PostgreSQL takes writes until the power is cut. */
export async function loseAllMachines(cluster: Cluster): Promise<void> {
  using _pause = pausePublishing(cluster);
  await eventually("the publishers have disconnected", async () => {
    for (const page of await pagesOf<{ connections: number }>(cluster, "varz"))
      assert.equal(page.connections, 0);
  });
  await untilReplicated(cluster);
  for (const member of members) await cluster.syncData(member, "nats");
  await cluster.syncData("deployment/prometheus-server", "prometheus-server");
  await cluster.lab.kill(...cluster.fleet.machines);
  await Promise.all(cluster.fleet.machines.map((machine) => cluster.lab.start(machine)));
}
