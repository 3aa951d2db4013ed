import { shortId } from "../../../model/ids.ts";
import type { CohortView } from "../../../model/views.ts";
import type { CliContext } from "../../terminal/console.ts";
import { formatSource } from "./state-source.ts";
import { connect, show, type Program } from "../../root.ts";
import { formatFacts, formatTable } from "../../terminal/table.ts";
import { deploymentTarget } from "../../terminal/target.ts";
import { onDeploymentOrVolume } from "../../volumes/volume-target.ts";
import { shownName } from "../../../format/volume-names.ts";

export function registerCohort(program: Program, context: CliContext): void {
  program
    .command("cohort")
    .command("show")
    .description("show the members of a deployment's cohort, their roles, and how many failures it tolerates")
    .argument("<name>", "NAME or NAMESPACE/NAME")
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const view = await onDeploymentOrVolume(client, deploymentTarget(name, flags.namespace), (key) =>
        client.cohort(key),
      );
      await show(context, flags, view, formatCohort);
    });
}

export function formatTolerance({ tolerates, members }: Pick<CohortView, "tolerates" | "members">): string {
  if (tolerates > 0) return `the loss of ${tolerates} ${tolerates === 1 ? "voter" : "voters"}`;
  const voters = members.filter(({ roles }) => roles.includes("voter"));
  const lost = voters.filter(({ status }) => status === "dead" || status === "left");
  return 2 * lost.length >= voters.length ? "nothing: the cohort has no quorum" : "no loss of a voter";
}

function formatCohort(view: CohortView): string {
  const { freshness } = view;
  const source = view.members.find(({ node }) => node === freshness.node)?.name ?? shortId(freshness.node);
  const facts: [string, string][] = [
    ["deployment", `${view.namespace}/${shownName(view.name)}`],
    ["Raft group", view.group],
    ["term", `${view.term}, committed up to log index ${view.commitIndex}`],
    ["tolerates", formatTolerance(view)],
    ["source", formatSource(freshness, source)],
  ];
  for (const note of [view.note, freshness.note]) if (note !== undefined) facts.push(["note", note]);
  const table = formatTable(
    ["NODE", "ID", "ROLES", "STATUS", "MATCH"],
    view.members.map((member) => [
      member.name,
      shortId(member.node),
      member.roles.join(","),
      member.status,
      member.match === undefined ? "" : `${member.match}`,
    ]),
  );
  return `${formatFacts(facts)}\n${table}`;
}
