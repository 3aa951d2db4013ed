/** `muster net trace`: shows where a packet is dropped on its path between two replicas. */
import { InvalidArgumentError } from "commander";
import type { TraceRequest } from "../../api/network.ts";
import type { TraceView, PacketPort } from "../../model/network/network-views.ts";
import { connect, show, type AgentFlags } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { exitCodes } from "../terminal/failure.ts";
import { formatTable } from "../terminal/table.ts";

type Path = TraceView["paths"][number];

export async function showTrace(
  context: CliContext,
  flags: AgentFlags & { readonly namespace: string; readonly json?: true },
  ends: Pick<TraceRequest, "from" | "to" | "port">,
): Promise<void> {
  const view = await connect(flags, context).trace({ ...ends, namespace: flags.namespace });
  await show(context, flags, view, formatTrace);
  if (!view.paths.every(({ passes }) => passes)) context.exitCode = exitCodes.refused;
}

export function parsePacketPort(text: string): PacketPort {
  const [, digits = "", protocol] = /^(\d{1,5})(?:\/(tcp|udp))?$/.exec(text) ?? [];
  const number = Number(digits);
  if (number < 1 || number > 65_535)
    throw new InvalidArgumentError("It is not a port such as 5432 or 53/udp.");
  return { number, protocol: protocol === "udp" ? "udp" : "tcp" };
}

/**
 * Formats one network path per target replica. The first path and every failing path are shown step by step,
 * and the others as one line each.
 */
function formatTrace({ from, paths, others }: TraceView): string {
  const [first] = paths;
  const isShort = (path: Path): boolean => path.passes && path !== first;
  const detailed = paths.filter((path) => !isShort(path)).map((path) => formatPath(from, path));
  const short = paths
    .filter(isShort)
    .map(({ to, nodeName }) => `${from} to ${to} on ${nodeName}: reachable\n`);
  const rest =
    others === 0 ? "" : `${others} more ${others === 1 ? "replica was" : "replicas were"} not traced\n`;
  return [detailed.join("\n"), ...short, rest].join("");
}

function formatPath(from: string, { to, nodeName, passes, steps }: Path): string {
  const rows = steps.map((step) => [step.nodeName, step.at, `${step.passes ? "" : "STOPS: "}${step.detail}`]);
  const advice = steps.flatMap((step) => (step.passes || step.advice === undefined ? [] : [step.advice]));
  return [
    `${from} to ${to === nodeName ? to : `${to} on ${nodeName}`}: ${passes ? "reachable" : "blocked"}\n`,
    formatTable(["NODE", "AT", "FOUND"], rows),
    ...advice.map((text) => `next: ${text}\n`),
  ].join("");
}
