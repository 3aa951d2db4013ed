/** An OciImageStore in a directory of its own, with the real clock and short backoffs. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  OciImageStore,
  type OciImageStoreOptions,
  type OciImageStorePorts,
  ociImageStoreDefaults,
} from "../../src/adapters/images/oci/oci-image-store.ts";
import { LineLogger } from "../../src/adapters/system/line-logger.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { SystemEntropy } from "../../src/adapters/system/system-entropy.ts";
import { longTimeoutMs } from "../contract/long-timeout.ts";
import { helperCommand } from "./muster-command.ts";

export const unpackCommand = helperCommand("internal-unpack", join(import.meta.dir, "unpack-child.ts"));
export const registryCommand = helperCommand("internal-registry", join(import.meta.dir, "registry-child.ts"));

export interface OciStoreHarness {
  readonly root: string;
  readonly store: OciImageStore;
  /** Another store over the same directory, as after a restart of the agent. */
  reopen(): OciImageStore;
  dispose(): Promise<void>;
}

/** Opens a store. If `options.root` is given, the caller must remove that directory. */
export async function openOciStore(
  options: Partial<OciImageStoreOptions> = {},
  ports: Pick<OciImageStorePorts, "dropLogs"> = {},
): Promise<OciStoreHarness> {
  const own = options.root === undefined ? await mkdtemp(join(tmpdir(), "muster-images-")) : undefined;
  const root = options.root ?? join(own ?? "", "store");
  const clock = new SystemClock();
  const log = new LineLogger(
    { clock, write: (line) => process.stderr.write(line) },
    { level: "error", format: "json", fields: {} },
  );
  const open = () =>
    new OciImageStore(
      { clock, entropy: new SystemEntropy(), log, ...ports },
      {
        ...ociImageStoreDefaults,
        root,
        platform: { os: "linux", architecture: goArchitecture(), variant: "" },
        credentialsPath: undefined,
        unpackCommand,
        registryCommand,
        backoffBaseMs: 10,
        // The timeout must not end a transfer that the test expects to be cancelled.
        stallTimeoutMs: longTimeoutMs,
        ...options,
      },
    );
  return {
    root,
    store: open(),
    reopen: open,
    dispose: async () => {
      if (own !== undefined) await rm(own, { recursive: true, force: true });
    },
  };
}

export function goArchitecture(): string {
  return process.arch === "x64" ? "amd64" : process.arch;
}
