/** Docker Swarm: three managers that also run tasks, on the machine's network. */
import type { Machine } from "./cluster.ts";
import { apiOf, docker, pull, startDaemons } from "./docker.ts";
import { type Driver, image } from "./driver.ts";

interface SwarmNode {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: object;
  readonly Description: { readonly Hostname: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}

const second = 1e9;
const tuned = {
  swarm: { Dispatcher: { HeartbeatPeriod: second } },
  task: { RestartPolicy: { Condition: "any", Delay: 0 } },
};

const addressesOf = ({ address }: Machine) => ({ ListenAddr: `${address}:2377`, AdvertiseAddr: address });

export const swarm: Driver = {
  programs: docker.programs,
  async start(cluster, { isTuned, prepulls, archive }) {
    const { first, machines } = cluster;
    const timers = isTuned ? tuned : undefined;
    await startDaemons(cluster, machines, archive);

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
    /** Adds the digest, as `docker service create` does. A machine that has this digest skips the pull. */
    const pin = async (reference: string): Promise<string> => {
      const found = await api<{ Descriptor: { digest: string } }>("GET", `/distribution/${reference}/json`);
      if (prepulls) await Promise.all(machines.map((machine) => pull(machine, reference)));
      return `${reference}@${found.Descriptor.digest}`;
    };

    return {
      async deploy({ name, replicas, args, pulledImage }) {
        const Image = pulledImage === undefined ? Id : await pin(pulledImage);
        return api("POST", "/services/create", {
          Name: name,
          Mode: { Replicated: { Replicas: replicas } },
          TaskTemplate: {
            ContainerSpec: { Image, Command: ["/bin/busybox", ...args], StopGracePeriod: second },
            Networks: [{ Target: "host" }],
            ...timers?.task,
          },
        });
      },
      async cordon(machine, isCordoned) {
        const { ID, Version, Spec } = await api<SwarmNode>("GET", `/nodes/${machine}`);
        const spec = { ...Spec, Availability: isCordoned ? "pause" : "active" };
        return api("POST", `/nodes/${ID}/update?version=${Version.Index}`, spec);
      },
      remove: ({ name }) => api("DELETE", `/services/${name}`),
      leader: async () =>
        (await nodes()).find((node) => node.ManagerStatus?.Leader === true)?.Description.Hostname,
    };
  },
};
