import { formatBytes } from "../../format/bytes.ts";
import { formatTraffic, trafficTitles } from "../../format/traffic.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { listedNamespace } from "../deployments/folder-project.ts";
import { readRates, redraw } from "./usage-samples.ts";
import { connect, type Program } from "../root.ts";
import { formatTable } from "../terminal/table.ts";
import { replicaTarget, type Target } from "../terminal/target.ts";
import type { ContainerRate, Rates } from "../../model/usage/usage-rates.ts";

export const intervalMsDefault = 2_000;

export function registerStats(program: Program, context: CliContext): void {
  program
    .command("stats")
    .argument("[name]", "NAME or NAME/REPLICA (default: all replicas in the namespace)")
    .option("-A, --all-namespaces", "show all namespaces")
    .option("--node", "show only replicas on the node that serves the request")
    .option("-f, --follow", "keep refreshing until interrupted")
    .option("--interval <duration>", "refresh interval", flag(parseDuration), intervalMsDefault)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const target = name === undefined ? undefined : replicaTarget(name, flags.namespace);
      const isAll = options.allNamespaces === true;
      const namespace =
        target !== undefined || isAll ? flags.namespace : await listedNamespace(context, command, flags);
      const isWanted = (one: ContainerRate): boolean =>
        target === undefined ? isAll || one.namespace === namespace : isOf(one, target);
      const client = connect(flags, context);
      // Fail on an unknown name instead of printing an empty table.
      if (target !== undefined) await client.inspect(target.key);
      const follow = options.follow === true;
      const rates = readRates(client, context, {
        scope: options.node === true ? "node" : "fleet",
        selection: target?.key ?? (isAll ? {} : { namespace }),
        follow,
        intervalMs: options.interval,
      });
      const { terminal } = context.console;
      const isLive = follow && terminal !== undefined && flags.json !== true;
      for await (const reading of rates) {
        // One node has the requests only of the deployments that it leads.
        const traffic: Rates["traffic"] = options.node === true ? new Map() : reading.traffic;
        const containers = reading.containers
          .filter(isWanted)
          .map((one) => ({ ...one, traffic: traffic.get(deploymentName(one)) }));
        const busy = [...traffic].filter(([one]) =>
          target ? one === deploymentName(target.key) : isAll || one.startsWith(`${namespace}/`),
        );
        const wanted = { ...reading, containers, traffic: new Map(busy) };
        const text = flags.json === true ? `${JSON.stringify(containers)}\n` : formatStats(wanted);
        await context.console.write(isLive ? redraw(text, terminal.size()) : text);
        if (!follow && flags.json !== true && wanted.containers.length + wanted.unreachable.length === 0)
          await context.console.writeError("note: no matching container is running\n");
      }
    });
}

function isOf(one: ContainerRate, { key, replica }: Target): boolean {
  return (
    one.namespace === key.namespace &&
    one.name === key.name &&
    (replica === undefined || one.replica === replica)
  );
}

function formatStats({ containers, traffic, unreachable }: Rates): string {
  const spansNamespaces = containers.some(({ namespace }) => namespace !== containers[0]?.namespace);
  const table = formatTable(
    [
      "REPLICA",
      "CONTAINER",
      "NODE",
      "CPU",
      "MEMORY",
      "LIMIT",
      "PIDS",
      "NET IN",
      "NET OUT",
      "READ",
      "WRITTEN",
      "CPU WAIT",
      "THROTTLED",
    ],
    containers.map((one) => [
      `${spansNamespaces ? `${one.namespace}/` : ""}${one.name}/${one.replica}`,
      one.container,
      one.node,
      one.sleep ?? formatShare(one.cpuMillis),
      formatMemoryUse(one),
      one.memoryLimitBytes === 0 ? "" : formatBytes(one.memoryLimitBytes),
      `${one.pids}`,
      formatBytes(one.receivedBytes),
      formatBytes(one.sentBytes),
      formatBytes(one.readBytes),
      formatBytes(one.writtenBytes),
      ...[one.cpuWaitPercent, one.throttledPercent].map((percent) =>
        percent === undefined ? "" : `${percent}%`,
      ),
    ]),
  );
  const titles = ["DEPLOYMENT", ...trafficTitles.map((title) => title.toUpperCase())];
  const rows = [...traffic]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, figures]) => [name, ...formatTraffic(figures)]);
  return table + (rows.length === 0 ? "" : `\n${formatTable(titles, rows)}`) + formatMissing(unreachable);
}

/** Formats CPU usage as a percentage of one core. */
export function formatShare(cpuMillis: number): string {
  return `${(cpuMillis / 10).toFixed(1)}%`;
}

export function formatMemoryUse({ memoryBytes, isMemoryUnknown }: ContainerRate): string {
  return isMemoryUnknown ? "unknown" : formatBytes(memoryBytes);
}

export function formatMissing(unreachable: readonly string[]): string {
  return unreachable.length === 0 ? "" : `not responding: ${unreachable.join(", ")}\n`;
}
