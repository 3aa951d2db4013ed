import type { AuditRecord } from "../../api/audit.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { parseSince } from "../replicas/since.ts";
import { connect, explicitNamespace, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";

export function registerAudit(program: Program, context: CliContext): void {
  const time = flag((text) => parseSince(text, Date.now()));
  program
    .command("audit")
    .option("--since <time>", "start at this time: a duration such as 1d, or 2026-01-31T12:00:00Z", time)
    .option("--until <time>", "end before this time, which is written as for --since", time)
    .option("--user <name>", "show only this user, token or program (NAMESPACE/NAME)")
    .option("-A, --all-namespaces", "show all namespaces and the fleet (default, unless a namespace is set)")
    .action(async ({ allNamespaces, ...filter }, command) => {
      const flags = command.optsWithGlobals();
      if ((filter.since ?? 0) >= (filter.until ?? Infinity))
        throw usageFailure(
          "--since is not before --until",
          "a duration counts back from now: --since 1h --until 1m",
        );
      const namespace = allNamespaces ? undefined : explicitNamespace(command, flags, context);
      const view = await connect(flags, context).audit(omitUndefined({ ...filter, namespace }));
      const { records, unreachable, isTruncated } = view;
      await show(context, flags, view, () =>
        formatTable(["TIME", "USER", "ACTION", "TARGET", "RESULT", "DETAILS"], records.map(rowOf)),
      );
      const note = (text: string): Promise<void> => context.console.writeError(`note: ${text}\n`);
      if (unreachable.length > 0)
        await note(
          `no response from ${unreachable.join(", ")} (down, or an earlier release); records may be missing`,
        );
      if (isTruncated && records[0])
        await note(
          `there are older records; continue with --until ${new Date(records[0].atMs + 1).toISOString()}`,
        );
    });
}

function rowOf(record: AuditRecord): readonly string[] {
  const { atMs, sudoUser, outcome } = record;
  const time = new Date(atMs).toISOString().replace(/\.\d+/, "");
  const user = sudoUser === undefined ? record.user : `${sudoUser} (sudo)`;
  const result = outcome === "ok" || outcome === "unknown" ? outcome : `failed: ${outcome}`;
  return [time, user, record.action, record.target || record.nodeName, result, record.details];
}
