/** Docker Swarm: three managers that also run tasks, on the machine's network. */
import { join } from "node:path";
import type { Machine } from "./cluster.ts";
import { type Driver, image, jsonClient } from "./driver.ts";

interface SwarmNode {
  readonly Description: { readonly Hostname: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}

const second = 1e9;
const tuned = {
  swarm: { Dispatcher: { HeartbeatPeriod: second } },
  task: { RestartPolicy: { Condition: "any", Delay: 0 } },
};

const socketOf = ({ disk }: Machine): string => join(disk, "docker.sock");
const apiOf = (machine: Machine) => jsonClient(socketOf(machine), "http://docker");
const addressesOf = ({ address }: Machine) => ({ ListenAddr: `${address}:2377`, AdvertiseAddr: address });

export const swarm: Driver = {
  programs: ["dockerd", "containerd", "runc"],
  async start(cluster, { isTuned, archive }) {
    const { first, machines } = cluster;
    const timers = isTuned ? tuned : undefined;
    for (const machine of machines) {
      const config = cluster.write(machine, "daemon.json", {
        hosts: [`unix://${socketOf(machine)}`],
        "data-root": join(machine.disk, "docker"),
      });
      cluster.start(machine, ["dockerd", "--config-file", config]);
    }
    for (const machine of machines)
      await cluster.until("the image is loaded", () =>
        apiOf(machine)("POST", "/images/load?quiet=1", Bun.file(archive)),
      );

    const api = apiOf(first);
    const nodes = () => api<SwarmNode[]>("GET", "/nodes");
    await api("POST", "/swarm/init", { ...addressesOf(first), Spec: timers?.swarm });
    const { JoinTokens } = await api<{ JoinTokens: { Manager: string } }>("GET", "/swarm");
    for (const machine of machines.slice(1)) {
      const target = { RemoteAddrs: [`${first.address}:2377`], JoinToken: JoinTokens.Manager };
      await apiOf(machine)("POST", "/swarm/join", { ...addressesOf(machine), ...target });
      await cluster.until(`${machine.name} is a manager`, async () => {
        const managers = (await nodes()).filter((node) => node.ManagerStatus?.Reachability === "reachable");
        return managers.filter((node) => node.Status.State === "ready").length === machine.index;
      });
    }
    // Swarm would try to pull an image that is named by its tag.
    const { Id } = await api<{ Id: string }>("GET", `/images/${image}/json`);

    return {
      deploy: ({ name, replicas, args }) =>
        api("POST", "/services/create", {
          Name: name,
          Mode: { Replicated: { Replicas: replicas } },
          TaskTemplate: {
            ContainerSpec: { Image: Id, Command: ["/bin/busybox", ...args], StopGracePeriod: second },
            Networks: [{ Target: "host" }],
            ...timers?.task,
          },
        }),
      remove: ({ name }) => api("DELETE", `/services/${name}`),
      leader: async () =>
        (await nodes()).find((node) => node.ManagerStatus?.Leader === true)?.Description.Hostname,
    };
  },
};
