/** Muster: one agent on each machine, with the default settings. */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { MusterClient } from "../../src/client/muster-client.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { DeploymentView, NodeView } from "../../src/model/views.ts";
import { type Driver, image, jsonClient } from "./driver.ts";
import { registry } from "./large-image.ts";

export const muster: Driver = {
  programs: ["runc", "conmon"],
  async start(cluster, options) {
    const { first, machines } = cluster;
    // The agents run from a copy, as after an installation. The linker's fresh output has a higher RSS.
    const binary = join(first.disk, "muster");
    copyFileSync(options.binary, binary);
    await cluster.run(first, ["sync", binary]);
    const socket = join(first.disk, "data/muster.sock");
    const api = jsonClient(socket, "http://muster/v1");
    const nodes = () => api<NodeView[]>("GET", "/nodes");
    const invite = async () => (await api<{ token: string }>("POST", "/invites", { ttlMs: 600_000 })).token;

    for (const machine of machines) {
      const cli = [binary, "--data-dir", join(machine.disk, "data")];
      cluster.start(machine, [
        ...[binary, "up", ...cli.slice(1), "--name", machine.name, "--listen", `${machine.address}:7440`],
        // The other orchestrators do not encrypt replica traffic either.
        ...["--plain-http-registry", registry, "--encryption", "off"],
        ...(machine === first ? [] : ["--join", `${first.address}:7440`, "--invite", await invite()]),
      ]);
      await cluster.until(`${machine.name} has joined`, async () => (await nodes()).length === machine.index);
      await cluster.until("the image is loaded", () =>
        cluster.run(machine, [...cli, "image", "load", options.archive]),
      );
    }

    const client = new MusterClient(socket);
    return {
      deploy({ name, replicas, args, pulledImage }) {
        const template = singleContainer(
          { image: pulledImage ?? image, command: ["/bin/busybox", ...args] },
          { stopTimeoutMs: 1000 },
        );
        return client.declare({ namespace: "default", name, replicas, template }, { createOnly: true });
      },
      remove: ({ name }) => api("DELETE", `/deployments/default/${name}`),
      async leader({ name }) {
        const view = await api<DeploymentView>("GET", `/deployments/default/${name}`);
        return (await nodes()).find(({ id }) => id === view.steward)?.name;
      },
    };
  },
};
