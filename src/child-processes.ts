/** The child processes that Muster starts from its own binary. The first command-line argument selects one. */
import { launchSubcommand } from "./cli/addons/launch-command.ts";
import { programMain } from "./cli/addons/container-main.ts";
import { lockGuardMain } from "./cli/locks/lock-guard.ts";
import { processConsole } from "./cli/terminal/process-console.ts";
import { copyMain } from "./adapters/runtimes/copy/copy-child.ts";
import { guardMain } from "./adapters/runtimes/guard/guard-child.ts";
import { reclaimMain } from "./adapters/runtimes/monitored/cgroups/reclaim-child.ts";
import { launchMain } from "./adapters/runtimes/process/launch.ts";
import { moveMain } from "./adapters/volumes/passes/move-child.ts";
import { registryMain } from "./adapters/images/registry/registry-child.ts";
import { requestJoin } from "./adapters/transports/tls/tls-join.ts";
import { restoreMain } from "./backup/restore-child.ts";
import { unpackMain } from "./adapters/images/oci/layers/unpack.ts";

type ChildMain = (args: readonly string[]) => number | Promise<number>;

export const childProcesses: ReadonlyMap<string, ChildMain> = new Map<`internal-${string}`, ChildMain>([
  // Prepares a container whose volumes can block their callers.
  ["internal-bundle", async (args) => (await import("./adapters/runtimes/bundle-child.ts")).bundleMain(args)],
  // Copies files into or out of a container.
  ["internal-copy", copyMain],
  // Checks that a file exists, as the probe of an add-on. The built-in image has no `test`.
  ["internal-exists", async ([path = ""]) => ((await Bun.file(path).exists()) ? 0 : 1)],
  // Enables IP forwarding before Docker starts.
  ["internal-forward", async () => (await import("./adapters/fabrics/host/routing-guard.ts")).forwardMain()],
  // Stops containers whose lease has expired.
  ["internal-guard", guardMain],
  // Stops the node's containers and volumes when systemd shuts the machine down.
  ["internal-halt", async (args) => (await import("./cli/machine/systemd/halt-child.ts")).haltMain(args)],
  // Applies a container's settings and then executes its command, under the process runtime.
  ["internal-launch", launchMain],
  // Waits for the stop signal, as the container of a shared replicated volume.
  ["internal-pause", pauseMain],
  // Frees the memory of a frozen container.
  ["internal-reclaim", reclaimMain],
  // Stops a command started by `muster lock` when its lock is lost.
  ["internal-lock", lockGuardMain],
  // Mounts and unmounts NFS and SMB volumes.
  [
    "internal-mount",
    async (args) => (await import("./adapters/remote-volumes/mount-child.ts")).mountMain(args),
  ],
  // Reads or writes the identities of the volumes in a mounted image.
  ["internal-label", async () => (await import("./adapters/volumes/labels/label-child.ts")).labelMain()],
  // Sends or receives a volume that moves between nodes.
  ["internal-move", moveMain],
  // Talks to image registries.
  ["internal-registry", registryMain],
  // Restores a fleet from a backup, after checking whether the original fleet is still running.
  ["internal-restore", () => restoreMain(requestJoin)],
  // Opens a socket in the test container of `muster doctor`.
  [
    "internal-socket",
    async () => (await import("./adapters/runtimes/oci/security/crun-probe.ts")).socketMain(),
  ],
  // Swaps the directories of volumes for a restore.
  ["internal-swap", async () => (await import("./adapters/volumes/restore/swap-child.ts")).swapMain()],
  // Unpacks an image layer.
  ["internal-unpack", unpackMain],
  // Extracts the WebAssembly runner from the executable.
  [
    "internal-wasm",
    async (args) => (await import("./adapters/runtimes/wasm/extract-runner.ts")).extractRunnerMain(args),
  ],
  // Runs an add-on.
  [
    launchSubcommand,
    (args) => programMain(args, { console: processConsole(), env: process.env, exitCode: 0 }),
  ],
]);

function pauseMain(): Promise<number> {
  // A signal handler alone does not keep the process alive.
  setInterval(() => {}, 3_600_000);
  return new Promise((resolve) => process.once("SIGTERM", () => resolve(0)));
}
