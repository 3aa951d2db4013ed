/**
 * `muster internal-bundle OPERATION DIRECTORY`: the work on a bundle that touches its volumes. The agent
 * leaves that work to this process if a volume can block its callers, as with a dead NFS server.
 */
import { deserialize } from "node:v8";
import { errorMessage } from "../../model/error-message.ts";
import { RuntimeError } from "../../ports/container-runtime.ts";
import type { MonitoredContainer } from "./monitored/container-kind.ts";
import { runtimeErrorExitCode } from "./oci/bundle-process.ts";
import { assembleBundle, type BundleAssembly } from "./oci/make-bundle.ts";
import { KernelMounts } from "./oci/mounts/kernel-mounts.ts";
import { removeStaged, stagingDirectory } from "./oci/mounts/staging.ts";
import { fillVolumes } from "./oci/volumes/populate.ts";
import { stageShares, type Share } from "./vm/host/virtiofs.ts";
import { hangingMountsOf } from "./monitored/bundle/hanging-mounts.ts";
import { changeGroups, pendingGroupChanges } from "./oci/volumes/ownership.ts";

/** Entry point. Returns the exit status. */
export async function bundleMain([operation, directory = ""]: readonly string[]): Promise<number> {
  try {
    const mounts = new KernelMounts();
    if (operation === "fill") {
      const assembly = await readRequest<BundleAssembly>();
      await fillVolumes({ ...assembly.spec, mounts: hangingMountsOf(assembly.spec) }, assembly.paths, mounts);
      changeGroups(pendingGroupChanges(hangingMountsOf(assembly.spec)));
      await assembleBundle(assembly, mounts);
    } else if (operation === "share") {
      const request = await readRequest<MonitoredContainer & { readonly shares: readonly Share[] }>();
      await Bun.stdout.write(stageShares(request, request.shares, mounts));
    } else if (operation === "group") changeGroups(await readRequest());
    else if (operation === "unstage") removeStaged(mounts, stagingDirectory(directory));
    else throw new Error("internal-bundle is an internal command that only the agent may run");
    return 0;
  } catch (error) {
    if (error instanceof RuntimeError) {
      await Bun.stdout.write(JSON.stringify({ message: error.message, info: error.info }));
      return runtimeErrorExitCode;
    }
    await Bun.stderr.write(`${errorMessage(error)}\n`);
    return 1;
  }
}

async function readRequest<Request>(): Promise<Request> {
  return deserialize(Buffer.from(await Bun.stdin.text(), "base64"));
}
