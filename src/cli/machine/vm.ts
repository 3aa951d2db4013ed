/** `muster vm prepare`, which prepares this machine for `runtime: vm`. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { CommandFailure } from "../../client/failures.ts";
import { errorMessage } from "../../model/error-message.ts";
import { claimDataDirectory } from "../../node/data-directory.ts";
import { dataDirectoryOf, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { settingsOf } from "./agent/up.ts";

export function registerVm(program: Program, context: CliContext): void {
  program
    .command("vm")
    .command("prepare")
    .description("install the packages for microVMs, build the guest, and boot it once")
    .option(
      "--kernel <path>",
      "Debian kernel package, or a directory with its files (default: download with apt)",
    )
    .option("--vm-dir <directory>", "directory for the guest (default: the agent's setting)")
    .option("--config <file>", "the agent's settings file, used to find its vm-dir")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const kernel = flags.kernel === undefined ? undefined : resolve(flags.kernel);
      if (kernel !== undefined && !existsSync(kernel))
        throw usageFailure(`--kernel: ${kernel} does not exist`);
      if (process.getuid?.() !== 0)
        throw new CommandFailure({
          code: "forbidden",
          message: "preparing a machine requires root",
          next: "run sudo muster vm prepare",
        });
      const dataDirectory = dataDirectoryOf(flags, context);
      const configured = flags.vmDir ?? (await settingsOf(flags, {}, context)).config.vmDir;
      if (configured === undefined) claimDataDirectory(dataDirectory);
      const { prepareVms } = await import("../../node/compose.ts");
      const prepared = await prepareVms({
        directory: resolve(configured ?? join(dataDirectory, "vm-guest")),
        kernel,
        report: (progress) => void context.console.writeError(`${progress}\n`),
      }).catch((error: unknown) => {
        throw new CommandFailure({
          code: "failed",
          message: `cannot prepare this machine: ${errorMessage(error)}`,
        });
      });
      const { directory, kernelRelease, readyMs, acceleration, kvmFailure } = prepared;
      await show(context, flags, prepared, () =>
        [
          `Prepared Linux ${kernelRelease} in ${directory}.\n`,
          `The guest was ready in ${readyMs} ms (${acceleration}).\n`,
          kvmFailure === undefined
            ? ""
            : `KVM does not work here: ${kvmFailure}. Emulated VMs are slow, and are not a security boundary.\n`,
        ].join(""),
      );
    });
}
