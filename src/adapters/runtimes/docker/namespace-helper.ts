/**
 * The helper container. Docker cannot join a namespace by path, but can join those of another container's
 * process. The helper therefore enters the replica's network and IPC namespaces, with the host's static busybox
 * in an empty image. The helper is deleted after the start, so Docker cannot start the container a second time.
 */
import { statSync } from "node:fs";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import { hasThreads } from "../../../linux/processes.ts";
import { unavailable } from "../monitored/runtime-failure.ts";
import type { BundleConfig, DockerSettings } from "./container-config.ts";

/** The time after which a helper exits by itself, in case the agent has died. */
const lifetimeSeconds = 600;
const pollMs = 5;

/** Returns the namespaces to join, by their names in /proc/PID/ns. */
function joinedNamespaces({
  linux,
}: BundleConfig): readonly { readonly name: string; readonly path: string }[] {
  return linux.namespaces.flatMap(({ type, path }) =>
    path === undefined ? [] : { name: type === "network" ? "net" : type, path },
  );
}

export function helperConfig(
  config: BundleConfig,
  { hostname, privileged }: ContainerSpec,
  settings: DockerSettings,
): object {
  const busybox = Bun.which("busybox");
  if (busybox === null) throw unavailable("busybox", "the runtime docker needs the package busybox-static");
  const joined = joinedNamespaces(config);
  const flags = joined.map(({ name }) => `-${name.charAt(0)}/${name}`);
  return {
    Image: settings.image,
    Labels: settings.labels,
    Hostname: hostname,
    Cmd: ["/busybox", "nsenter", ...flags, "/busybox", "sleep", String(lifetimeSeconds)],
    NetworkDisabled: true,
    HostConfig: {
      Runtime: "runc",
      NetworkMode: "none",
      IpcMode: "shareable",
      UsernsMode: "host",
      Init: false,
      CgroupParent: settings.cgroupParent,
      LogConfig: { Type: "none" },
      ReadonlyRootfs: true,
      // The first mount of sysfs in a network namespace decides whether later ones are writable.
      Privileged: privileged === true,
      CapDrop: ["ALL"],
      CapAdd: ["SYS_ADMIN"],
      // Docker's AppArmor profile and SELinux label may deny opening the host's namespace files.
      SecurityOpt: ["no-new-privileges=true", "apparmor=unconfined", "label=disable"],
      Mounts: [{ name: "busybox", path: busybox }, ...joined].map(({ name, path }) => ({
        Type: "bind",
        Source: path,
        Target: `/${name}`,
        ReadOnly: true,
      })),
    },
  };
}

/** Waits until the helper's process is in the replica's namespaces. */
export async function untilJoined(pid: number, config: BundleConfig, clock: Clock): Promise<void> {
  const hasJoined = (): boolean =>
    joinedNamespaces(config).every(
      ({ name, path }) =>
        statSync(`/proc/${pid}/ns/${name}`, { throwIfNoEntry: false })?.ino === statSync(path).ino,
    );
  while (hasThreads(pid)) {
    if (hasJoined()) return;
    await pause(clock, pollMs);
  }
  throw new Error(
    "Docker's helper container cannot enter the replica's network: install busybox-static, and run Docker as root in the agent's mount and PID namespaces",
  );
}
