import { formatBytes } from "../../../format/bytes.ts";
import { parseDuration } from "../../../manifest/values/quantity.ts";
import type { CliContext } from "../../terminal/console.ts";
import { flag } from "../../terminal/flags.ts";
import { readRates, redraw } from "../../replicas/usage-samples.ts";
import { connect, type Program } from "../../root.ts";
import { formatMemoryUse, formatMissing, formatShare, intervalMsDefault } from "../../replicas/stats.ts";
import { formatTable } from "../../terminal/table.ts";
import { byReplica, type Rates } from "../../../model/usage/usage-rates.ts";
import { afterOption, limitOption, pageFrom } from "../../terminal/page-flags.ts";

/**
 * Number of terminal lines that are not table rows: the two headings, the gap between the tables, and the
 * cursor.
 */
const otherLines = 4;

export function registerTop(program: Program, context: CliContext): void {
  program
    .command("top")
    .option("--once", "print one reading and exit (the default when the output is not a terminal)")
    .option("--interval <duration>", "refresh interval", flag(parseDuration), intervalMsDefault)
    .addOption(limitOption())
    .addOption(afterOption())
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const { terminal } = context.console;
      const isLive = terminal !== undefined && options.once !== true && flags.json !== true;
      const rates = readRates(connect(flags, context), context, {
        scope: "fleet",
        selection: pageFrom(options),
        follow: isLive,
        intervalMs: options.interval,
      });
      for await (const reading of rates) {
        if (flags.json === true) {
          const { nodes, containers, unreachable } = reading;
          const value = { nodes, replicas: byReplica(containers), unreachable };
          await context.console.write(`${JSON.stringify(value, undefined, 2)}\n`);
        } else if (isLive)
          await context.console.write(redraw(formatTop(reading, terminal.size().rows), terminal.size()));
        else await context.console.write(formatTop(reading, Number.POSITIVE_INFINITY));
      }
    });
}

/** Formats the tables within `linesMax` lines, keeping the busiest replicas. */
function formatTop({ nodes, containers, unreachable }: Rates, linesMax: number): string {
  const nodeTable = formatTable(
    ["NODE", "CPU", "CORES", "MEMORY", "OF", "CONTAINERS"],
    nodes.map((one) => [
      one.node,
      formatShare(one.cpuMillis),
      `${one.cpuCount}`,
      formatBytes(one.memoryBytes),
      formatBytes(one.memoryTotalBytes),
      `${one.containers}`,
    ]),
  );
  const available = Math.max(1, linesMax - nodes.length - otherLines);
  const replicaTable = formatTable(
    ["NAMESPACE", "REPLICA", "NODE", "CPU", "MEMORY", "PIDS", "NET IN", "NET OUT"],
    byReplica(containers)
      .slice(0, available)
      .map((one) => [
        one.namespace,
        `${one.name}/${one.replica}`,
        one.node,
        one.sleep ?? formatShare(one.cpuMillis),
        formatMemoryUse(one),
        `${one.pids}`,
        formatBytes(one.receivedBytes),
        formatBytes(one.sentBytes),
      ]),
  );
  return `${nodeTable}${formatMissing(unreachable)}\n${replicaTable}`;
}
