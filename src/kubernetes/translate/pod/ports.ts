/** Combines a pod's declared ports with the ports that its Services publish. */
import type { Draft } from "../draft.ts";
import type { Field } from "../field.ts";
import { protocolOf, type PublishedPort } from "../network/services.ts";
import { runningContainers, type Workload } from "../workload.ts";
import { statedPublic } from "../node-ports.ts";

interface Port extends Omit<PublishedPort, "published"> {
  readonly published?: number;
  readonly direct?: true;
  readonly local?: true;
  readonly address?: Field<string>;
  /** The position of the container that declares the port. */
  readonly owner?: number;
}

export function declaredPortsOf(workload: Workload): readonly Port[] {
  const usesHost = workload.pod.get("hostNetwork").value === true;
  return runningContainers(workload).flatMap((container, owner) =>
    container
      .get("ports")
      .items()
      .map((origin): Port => {
        const port = {
          origin,
          owner,
          container: origin.get("containerPort").value ?? 0,
          protocol: protocolOf(origin),
        };
        const published = origin.get("hostPort").value;
        if (!published || (usesHost && published === port.container)) return port;
        const address = origin.get("hostIP");
        const hostPort = { ...port, published, direct: true } as const;
        if (address.value === "127.0.0.1" || address.value === "::1") return { ...hostPort, local: true };
        const stated = statedPublic(workload.root);
        if (address.value !== "0.0.0.0" && address.value !== "::")
          return { ...hostPort, address, public: stated };
        return { ...hostPort, public: stated.value === undefined || stated };
      }),
  );
}

/** Returns the `ports` of each running container. A port belongs to the first container that declares it. */
export function portsOf(workload: Workload, published: readonly PublishedPort[]): readonly Draft[] {
  const lists = runningContainers(workload).map((): Draft[] => []);
  const all: readonly Port[] = [...declaredPortsOf(workload), ...published];
  for (const same of Map.groupBy(all, ({ container, protocol }) => `${container}/${protocol}`).values()) {
    // A Service's port replaces an equal hostPort, because it is open on every node.
    const open = new Map(
      same
        .filter((port) => port.published !== undefined)
        .map((port) => [`${port.published} ${port.address?.value}`, port]),
    );
    for (const { origin, owner: _owner, ...port } of open.size > 0 ? open.values() : same.slice(0, 1))
      lists[same[0]?.owner ?? 0]?.push(origin.with(port));
  }
  return lists;
}
