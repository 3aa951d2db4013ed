/** The checks of the optional runtimes. A machine need not have any, so a missing runtime is no problem. */
import type { CdiInventory } from "../model/container/cdi.ts";
import { prepareVmsCommand } from "../model/problems/advice-text.ts";
import type { CrunProbe, MissingByRuntime, MissingRequirement } from "../model/runtimes/requirement.ts";
import { nodeRuntimes, runtimes } from "../model/runtimes/runtime-table.ts";
import { withCommands } from "./advice.ts";
import { failed, ok, warning, type Finding } from "./finding.ts";
import type { MachineFacts } from "./machine-facts.ts";

export function runtimeFindings(
  missing: MissingByRuntime,
  refused: readonly string[] = [],
  hasOldVirtiofsd = false,
): readonly Finding[] {
  return nodeRuntimes
    .filter((name) => name !== "process")
    .map((name) => {
      const isRefused = refused.includes(name) || refused.includes(runtimes[name].adapter);
      if (name === "vm" && hasOldVirtiofsd && !isRefused && missing.vm.length === 0)
        return warning(
          "runtime-vm",
          "VMs cannot have writable mounts, because QEMU's old virtiofsd would corrupt their files",
          `run ${prepareVmsCommand} or install virtiofsd 1.10 or later, and restart the VMs that have mounts`,
        );
      return ok(
        `runtime-${name}`,
        isRefused ? "refused by the setting refuseRuntimes" : formatState(missing[name]),
      );
    });
}

/** Returns no finding on a machine without CDI spec files. */
export function cdiFindings({ usable, unusable, invalidFiles }: CdiInventory): readonly Finding[] {
  const problems = [...invalidFiles, ...new Set(unusable.values())];
  const found = usable.length === 0 ? "no usable device" : usable.join(", ");
  if (problems.length === 0) return usable.length === 0 ? [] : [ok("cdi", found)];
  return [
    warning(
      "cdi",
      [found, ...problems].join("; "),
      "correct the spec file, or generate it again with the vendor's tool",
    ),
  ];
}

/** Returns no finding if crun is not installed, or if doctor runs without root. */
export function crunFindings(
  probe: CrunProbe | undefined,
  { programs, hasAppArmor }: Pick<MachineFacts, "programs" | "hasAppArmor">,
): readonly Finding[] {
  if (probe === undefined) return [];
  if (probe.result === "opened") return [ok("crun", "a test container opened a socket")];
  if (probe.result === "untested")
    return [warning("crun", `a test container did not run: ${probe.cause}`, "use runc, or fix this error")];
  const isDefault = programs.get("runc")?.startsWith("runc") !== true;
  const useRunc = isDefault
    ? "install runc"
    : "set runtime: runc, also with userNamespace: true (runc 1.2.2 or later)";
  const advice = hasAppArmor
    ? withCommands(
        `${useRunc}; or, if the kernel's log names the AppArmor profile crun, disable that profile as root`,
        [
          "mkdir -p /etc/apparmor.d/disable && ln -sf ../crun /etc/apparmor.d/disable/ && apparmor_parser --remove /etc/apparmor.d/crun",
        ],
      )
    : useRunc;
  return [
    (isDefault ? failed : warning)("crun", `containers of crun cannot open sockets: ${probe.cause}`, advice),
  ];
}

function formatState(missing: readonly MissingRequirement[]): string {
  if (missing.length === 0) return "available";
  const parts = missing.map(({ what, providedBy }) => {
    if (providedBy === "vm-prepare") return `${what} (run ${prepareVmsCommand})`;
    if (providedBy === "kernel") return `${what} (see the check cgroups)`;
    // Debian's docker.io and containerd would remove a Docker CE that is only stopped.
    const first = providedBy.isDaemon ? "start its daemon; if none is installed, " : "";
    return `${what} (${first}Debian package ${providedBy.package})`;
  });
  return `optional; needs ${parts.join(", ")}`;
}
