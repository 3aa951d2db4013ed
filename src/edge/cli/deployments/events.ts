import type { HistoryEvent } from "../../../model/event.ts";
import type { Outcome } from "../../../model/outcome.ts";
import { troublesOf } from "../../../model/trouble.ts";
import type { DeploymentKey } from "../../../node/node-api.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { troubleFacts } from "../../client/trouble-words.ts";
import { unseenPattern, withEscapes } from "../../manifest/plain-text.ts";
import type { CliContext } from "../terminal/console.ts";
import { tellEventsOfAll } from "../../client/events-of-all.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag, parseCount } from "../terminal/flags.ts";
import { nodeNames, type NodeNames } from "./node-names.ts";
import { connect, type Program } from "../root.ts";
import { deploymentTarget } from "../terminal/target.ts";

export function registerEvents(program: Program, context: CliContext): void {
  program
    .command("events")
    .argument("[name]", "NAME or NAMESPACE/NAME (default: all deployments of the namespace)")
    .option("-A, --all-namespaces", "of every namespace, without a name")
    .option("-f, --follow", "go on with what happens next")
    .option("--since <index>", "only what came from this log index on", flag(parseIndex), 0)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const isJson = flags.json === true;
      const names = isJson ? String : await nodeNames(client);
      const follow = options.follow === true;
      const signal = context.console.interrupted;
      const tell = (event: HistoryEvent): Promise<void> =>
        context.console.write(
          isJson ? `${withEscapes(JSON.stringify(event))}\n` : formatEvent(event, names, name === undefined),
        );
      if (name !== undefined) {
        const query = { follow, sinceIndex: options.since, signal };
        const key = deploymentTarget(name, flags.namespace);
        for await (const event of client.events(key, query)) await tell(event);
        if (!follow && !isJson) await tellTroubles(context, client, key);
        return;
      }
      if (options.since > 0) throw usageFailure("--since is an index of one deployment's log: name it");
      const namespace = options.allNamespaces === true ? undefined : flags.namespace;
      await tellEventsOfAll(client, { namespace, follow, signal }, tell).catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
    });
}

/** A history does not show what of it still holds. */
async function tellTroubles(
  { console }: CliContext,
  client: MusterClient,
  key: DeploymentKey,
): Promise<void> {
  // What was deleted meanwhile has had its history told all the same.
  const view = await client.inspect(key).catch(() => undefined);
  if (view === undefined) return;
  const troubles = troublesOf(view, { nowMs: Date.now() }).filter(({ needs }) => needs !== "time");
  for (const [name, words] of troubleFacts(view, troubles))
    await console.complain(`${name}: ${words.replace(unseenPattern, " ")}\n`);
}

/** As the list shows it, or without the epoch. */
function parseIndex(text: string): Outcome<number, string> {
  return parseCount(text.replace(/^\d+\./, ""));
}

function formatEvent(event: HistoryEvent, names: NodeNames, isNamed: boolean): string {
  const about = [
    event.replica === undefined ? "" : `replica ${event.replica}`,
    event.node === undefined ? "" : `on ${names(event.node)}`,
  ].filter((part) => part !== "");
  const actor = event.actor === "user" ? "user" : names(event.actor);
  const columns = [
    new Date(event.atMs).toISOString(),
    ...(isNamed ? [event.deployment.padEnd(16)] : []),
    `${event.epoch}.${event.index}`.padEnd(6),
    event.kind.padEnd(13),
    actor.padEnd(8),
    [about.join(" "), event.cause].filter((part) => part !== "").join(": "),
  ];
  return `${columns.join("  ").trimEnd().replace(unseenPattern, " ")}\n`;
}
