/** `muster node forget`: permanently removes a machine from the fleet. */
import type { ForgottenView } from "../../api/fleet.ts";
import { calledSo } from "../../model/member.ts";
import type { NodeView } from "../../model/views.ts";
import { connect, show } from "../root.ts";
import { storesNeeding, storesWords } from "../../client/stores-needing.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import type { NodeCommand } from "./node.ts";

export function registerForget(node: NodeCommand, context: CliContext): void {
  node
    .command("forget")
    .description("shut a machine out that never comes back, as one that was stolen, sold or burnt")
    .argument("<node>", "its name, or the start of its id")
    .option("--yes", "do it, and not only say what it means")
    .option("--force", "also when most of the machines that stay are down")
    .action(async (wanted, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const nodes = await client.nodes();
      const found = calledSo(nodes, wanted)[0] ?? nodes.find(({ id }) => id.startsWith(wanted));
      const stores = found === undefined ? [] : await storesNeeding(client, found.name);
      if (options.yes !== true) throw whatItMeans(found?.name ?? wanted, { found, nodes, stores });
      const answer = await client.forgetNode(wanted, options.force === true);
      await show(context, flags, answer, ({ name }) => `${name} is forgotten: the fleet has new keys\n`);
      for (const note of notesOn(answer, stores)) await context.console.complain(`note: ${note}\n`);
    });
}

interface Situation {
  readonly found: NodeView | undefined;
  readonly nodes: readonly NodeView[];
  /** The stores that have no quorum without that machine. */
  readonly stores: readonly string[];
}

function whatItMeans(name: string, { found, nodes, stores }: Situation): Error {
  const lost = stores.length === 0 ? "" : `; without ${name} there is no majority for ${storesWords(stores)}`;
  const staying = nodes.filter((node) => node !== found && node.status !== "left");
  return usageFailure(
    `this shuts ${name} out for good: the fleet's keys change on ${staying.map((node) => node.name).join(", ")}, and data that only ${name} has is given up, so its replicas start elsewhere with empty volumes${lost}`,
    found?.status === "alive"
      ? `${name} is up, and only a machine that is dead can be forgotten; muster down --forget lets it leave`
      : "add --yes to do it; if there is a machine among them that you do not know, forget that one, too",
  );
}

function notesOn({ name, untold, waiting }: ForgottenView, stores: readonly string[]): readonly string[] {
  return [
    ...(stores.length === 0
      ? []
      : [
          `there is no majority for ${storesWords(stores)}: muster store recover founds each anew from what is left`,
        ]),
    ...untold.map((node) => `${node} gets the new keys when it is there again`),
    ...(waiting.length === 0
      ? []
      : [
          `no steward answers for ${waiting.join(", ")}, which may wait for data on ${name}: muster cohort show says what is missing; once one answers, run the command again`,
        ]),
    `whoever had ${name} could give access there: look through muster access ls`,
    "invites from before are void, and backups from before hold keys that it knows: run muster backup again",
  ];
}
