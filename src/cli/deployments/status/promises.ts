import type { MusterClient } from "../../../client/muster-client.ts";
import { formatBytes } from "../../../format/bytes.ts";
import { formatCpu } from "../../../format/cpu.ts";
import type { CliContext } from "../../terminal/console.ts";
import { connect, show, type Program } from "../../root.ts";
import { formatTable } from "../../terminal/table.ts";
import { formatReason } from "../../../format/event-cause.ts";
import { phaseWithSleep, formatPhaseAge } from "../../../format/sleep-status.ts";
import { afterOption, limitOption, noteNextPage, pageFrom } from "../../terminal/page-flags.ts";
import { shownName } from "../../../format/volume-names.ts";

export function registerPromises(program: Program, context: CliContext): void {
  program
    .command("promises")
    .option("--node", "list only the promises of the connected node")
    .addOption(limitOption())
    .addOption(afterOption())
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const response = await connect(flags, context).promises(
        options.node === true ? "node" : "fleet",
        pageFrom(options),
      );
      await show(context, flags, response, formatPromises);
      await noteNextPage(context, response);
      if (flags.json !== true && response.unreachable.length > 0)
        await context.console.writeError(`skipped unreachable nodes: ${response.unreachable.join(", ")}\n`);
    });
}

function formatPromises({ promises }: Awaited<ReturnType<MusterClient["promises"]>>): string {
  const nowMs = Date.now();
  return formatTable(
    ["NODE", "DEPLOYMENT", "REPLICA", "PHASE", "ASSESSMENT", "FOR", "RESTARTS", "CPU", "MEMORY", "MESSAGE"],
    promises.map((promise) => [
      promise.nodeName,
      `${promise.namespace}/${shownName(promise.name)}`,
      `${promise.replica}`,
      phaseWithSleep(promise.phase, promise),
      promise.assessment,
      formatPhaseAge(promise, nowMs),
      `${promise.restarts}`,
      formatCpu(promise.resources.cpuMillis),
      formatBytes(promise.resources.memoryBytes),
      formatReason(promise.message ?? ""),
    ]),
  );
}
