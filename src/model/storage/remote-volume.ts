/** Network volumes: NFS exports and SMB shares, in the notation of Docker's `local` volume driver. */
import type { ContainerTemplate, ReplicaTemplate } from "../deployment/spec.ts";
import type { RemoteSource } from "./sources.ts";

/** mount(2) takes one page of options, to which the node adds a few. */
export const remoteOptionsBytesMax = 2_048;

export function remoteSourcesOf({ initContainers, containers }: ReplicaTemplate): readonly RemoteSource[] {
  const mounts = [...initContainers, ...containers].flatMap((container) => container.mounts);
  return mounts.flatMap((mount) => (mount.kind === "volume" ? (mount.remote ?? []) : []));
}

/** Returns the template with `change` applied to the options of every network volume. */
export function withRemoteOptions(
  template: ReplicaTemplate,
  change: (options: string, volume: string) => string,
): ReplicaTemplate {
  const changed = (container: ContainerTemplate): ContainerTemplate => ({
    ...container,
    mounts: container.mounts.map((mount) =>
      mount.kind === "volume" && mount.remote?.options !== undefined
        ? { ...mount, remote: { ...mount.remote, options: change(mount.remote.options, mount.volume) } }
        : mount,
    ),
  });
  const { initContainers, containers } = template;
  return { ...template, initContainers: initContainers.map(changed), containers: containers.map(changed) };
}

/** Splits plain options. In an SMB password, two commas stand for one. */
export function splitOptions(options = ""): readonly string[] {
  return options.match(/pass(?:word)?2?=(?:,,|[^,])*|[^,\s][^,]*/g) ?? [];
}

export function isAddressOption(option: string): boolean {
  return /^(addr|ip)=/.test(option);
}

/** Returns the device's host, which may be empty for NFS, or undefined if the device is malformed. */
export function deviceHostOf({ type, device }: RemoteSource): string | undefined {
  const pattern =
    type === "cifs" ? /^[/\\]{2}([\w.:[\]-]+)[/\\][^/\\]\P{C}*$/u : /^([\w.-]*|\[[\da-fA-F:.]+\]):\/\P{C}*$/u;
  return pattern.exec(device)?.[1];
}

/** Returns the server's name or address, or an empty string. The options must be plain. */
export function serverOf(source: RemoteSource): string {
  const given = splitOptions(source.options).findLast(isAddressOption)?.replace(/^\w+=/, "").trim();
  return (given || deviceHostOf(source) || "").replace(/^\[(.*)\]$/, "$1");
}
