/** Detection of the runtimes that this machine can run, for the agent and for the doctor. */
import { errorMessage } from "../../model/error-message.ts";
import type { NodePolicy } from "../../model/fleet/node-policy.ts";
import type { MissingByRuntime, MissingRequirement, RuntimePaths } from "../../model/runtimes/requirement.ts";
import { nodeRuntimes } from "../../model/runtimes/runtime-table.ts";
import type { Acceleration } from "../../model/runtimes/vm.ts";
import type { DetectRuntimes } from "../../ports/container-runtime.ts";
import type { Logger } from "../../ports/logger.ts";
import { missingForContainerd } from "./containerd/requirements.ts";
import { missingForDocker } from "./docker/requirements.ts";
import { readCgroupTree, type CgroupTree } from "./monitored/cgroups/cgroups.ts";
import { missingPrograms } from "./requirements.ts";
import { missingForUnikernel, missingForVm } from "./vm/requirements.ts";
import { missingForWasm } from "./wasm/requirements.ts";

export function missingByRuntime(paths: RuntimePaths): MissingByRuntime {
  return {
    runc: missingPrograms({ runc: "runc" }),
    crun: missingPrograms({ crun: "crun" }),
    runsc: missingForRunsc(readCgroupTree()),
    process: [],
    vm: missingForVm(paths.vmDir),
    unikernel: missingForUnikernel(),
    containerd: missingForContainerd(paths.containerdSocket),
    docker: missingForDocker(paths.dockerSocket),
    wasm: missingForWasm(),
  };
}

/** Unlike runc, gVisor starts no container without the memory controller, even if the container has no limit. */
export function missingForRunsc({ controllers }: CgroupTree): readonly MissingRequirement[] {
  const memory = { what: "the memory controller", providedBy: "kernel" } as const;
  return [...missingPrograms({ runsc: "runsc" }), ...(controllers.has("memory") ? [] : [memory])];
}

export function runtimeDetector(
  log: Logger,
  options: RuntimePaths & Pick<NodePolicy, "refuseRuntimes">,
): DetectRuntimes {
  let known: Acceleration | undefined;
  let isChecking = false;
  // The trial's result is stored with the guest. Reading it each time notices a new preparation.
  const checkKvm = async (changed: () => void): Promise<void> => {
    const before = known;
    isChecking = true;
    try {
      const { acceleration } = await import("./vm/acceleration.ts");
      known = await acceleration(options.vmDir);
    } catch (error) {
      known = undefined;
      log.debug("cannot determine whether KVM works", { error: errorMessage(error) });
    }
    if (known !== before) changed();
    isChecking = false;
  };
  return (changed) => {
    const missing = missingByRuntime(options);
    const found = nodeRuntimes.filter((name) => missing[name].length === 0);
    if (!found.includes("vm") || options.refuseRuntimes?.includes("vm") === true) return found;
    if (!isChecking) void checkKvm(changed);
    return known === undefined ? found : [known, ...found];
  };
}
