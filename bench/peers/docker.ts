/** Docker without Swarm, on the first machine, and the daemon setup that it shares with Swarm. */
import { join } from "node:path";
import type { Cluster, Machine } from "./cluster.ts";
import { type Driver, image, jsonClient } from "./driver.ts";
import { registry } from "./large-image.ts";

const socketOf = ({ disk }: Machine): string => join(disk, "docker.sock");
export const apiOf = (machine: Machine) => jsonClient(socketOf(machine), "http://docker");

/** Starts dockerd on the machines, and resolves when each has loaded the archive. */
export async function startDaemons(
  cluster: Cluster,
  machines: readonly Machine[],
  archive: string,
): Promise<void> {
  for (const machine of machines) {
    const config = cluster.write(machine, "daemon.json", {
      hosts: [`unix://${socketOf(machine)}`],
      "data-root": join(machine.disk, "docker"),
      "insecure-registries": [registry],
    });
    cluster.start(machine, ["dockerd", "--config-file", config]);
  }
  for (const machine of machines)
    await cluster.until("the image is loaded", () =>
      apiOf(machine)("POST", "/images/load?quiet=1", Bun.file(archive)),
    );
}

/** Pulls an image like `docker pull`. */
export async function pull(machine: Machine, reference: string): Promise<void> {
  const url = `http://docker/images/create?fromImage=${reference}`;
  const response = await fetch(url, { unix: socketOf(machine), method: "POST" });
  // The response is a stream of JSON lines, which reports a late error under the status 200.
  const last = (await response.text()).trim().split("\n").at(-1) ?? "";
  if (!response.ok || last.includes('"error"')) throw new Error(`cannot pull ${reference}: ${last}`);
}

export const docker: Driver = {
  programs: ["dockerd", "containerd", "runc"],
  async start(cluster, { archive }) {
    const { first } = cluster;
    const api = apiOf(first);
    await startDaemons(cluster, [first], archive);
    return {
      async deploy({ name, replicas, args, pulledImage }) {
        if (replicas !== 1) throw new Error("Docker without Swarm runs only one replica of a service");
        if (pulledImage !== undefined) await pull(first, pulledImage);
        await api("POST", `/containers/create?name=${name}`, {
          Image: pulledImage ?? image,
          Entrypoint: ["/bin/busybox", ...args],
          HostConfig: { NetworkMode: "host" },
        });
        return api("POST", `/containers/${name}/start`);
      },
      remove: ({ name }) => api("DELETE", `/containers/${name}?force=1`),
      leader: async () => undefined,
    };
  },
};
