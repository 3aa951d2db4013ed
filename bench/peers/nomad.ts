/** Nomad: three servers that are also clients. Tasks are plain processes, the cheapest choice for Nomad. */
import { join } from "node:path";
import { processesByContainer } from "../../src/lab/cgroups.ts";
import { argumentsOf, isAlive, killProcess } from "../../src/lab/processes.ts";
import type { Cluster, Machine } from "./cluster.ts";
import { type Driver, jsonClient } from "./driver.ts";

const tuned = { min_heartbeat_ttl: "1s", heartbeat_grace: "2s", failover_heartbeat_ttl: "5s" };
/** Without these timers, a client stays connected to a dead server for up to 40 s, and misses its own heartbeats. */
const tunedRpc = { keep_alive_interval: "1s", connection_write_timeout: "2s" };

export const nomad: Driver = {
  programs: ["nomad", "socat"],
  async start(cluster, { isTuned }) {
    const { first, machines } = cluster;
    const api = jsonClient(cluster.relay(first, 4646), "http://nomad/v1");
    const startAll = (isClient: boolean): void => {
      for (const machine of machines)
        cluster.start(machine, [
          "nomad",
          "agent",
          "-config",
          writeConfig(cluster, machine, { isTuned, isClient }),
        ]);
    };
    // The servers first run alone, because a client that registers before they have a key waits up to 30 s to retry.
    startAll(false);
    await cluster.until(
      "the servers have a key",
      async () => (await api<unknown[]>("GET", "/operator/keyring/keys")).length > 0,
    );
    const servers = [...processesByContainer(cluster.cgroup).values()]
      .flat()
      .filter((pid) => argumentsOf(pid)?.[0] === "nomad");
    for (const pid of servers) killProcess(pid);
    await cluster.until("the servers have exited", () => !servers.some(isAlive));
    startAll(true);
    await cluster.until("all machines are voters and ready clients", async () => {
      const nodes = await api<{ Status: string }[]>("GET", "/nodes");
      const { Servers } = await api<{ Servers: { Voter: boolean }[] }>("GET", "/operator/raft/configuration");
      return machines.every((_, at) => nodes[at]?.Status === "ready" && Servers[at]?.Voter === true);
    });

    return {
      deploy({ name, replicas, args }) {
        // The default reservations of CPU, memory and disk would not leave room for 100 tasks on a machine.
        const task = {
          Name: "main",
          Driver: "raw_exec",
          Config: { command: Bun.which("busybox"), args },
          Resources: { CPU: 10, MemoryMB: 32 },
          // Log collection would double the memory, with a second helper process for each task.
          LogConfig: { Disabled: true, MaxFiles: 1, MaxFileSizeMB: 1 },
        };
        const group = { Name: "main", Count: replicas, Tasks: [task], EphemeralDisk: { SizeMB: 10 } };
        return api("POST", "/jobs", { Job: { ID: name, Type: "service", TaskGroups: [group] } });
      },
      remove: ({ name }) => api("DELETE", `/job/${name}?purge=true`),
      async leader() {
        const leader = await api<string>("GET", "/status/leader");
        return machines.find(({ address }) => leader.startsWith(`${address}:`))?.name;
      },
    };
  },
};

function writeConfig(
  cluster: Cluster,
  machine: Machine,
  { isTuned, isClient }: { isTuned: boolean; isClient: boolean },
): string {
  const { machines } = cluster;
  return cluster.write(machine, "nomad.json", {
    name: machine.name,
    data_dir: join(machine.disk, "nomad"),
    bind_addr: machine.address,
    server: {
      enabled: true,
      bootstrap_expect: machines.length,
      // Bin packing would leave one machine empty.
      default_scheduler_config: { scheduler_algorithm: "spread" },
      server_join: { retry_join: machines.map(({ address }) => address), retry_interval: "1s" },
      ...(isTuned ? tuned : {}),
    },
    client: {
      enabled: isClient,
      cpu_total_compute: 4000,
      network_interface: "eth0",
      options: {
        "driver.allowlist": "raw_exec",
        // Nomad must not look for cloud metadata, Consul, Vault or updates.
        "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
      },
    },
    consul: { auto_advertise: false, server_auto_join: false, client_auto_join: false },
    disable_update_check: true,
    ...(isTuned ? { rpc: tunedRpc } : {}),
    plugin: [{ raw_exec: { config: { enabled: true } } }],
  });
}
