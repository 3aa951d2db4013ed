/**
 * `muster access ...`: manages the permissions of users with an account on the machines, and of API tokens.
 */
import {
  isSamePermission,
  formatPermission,
  type AccessChange,
  type Grant,
} from "../../model/permissions/access.ts";
import { roles, type Role } from "../../model/permissions/caller.ts";
import { isExpired, tokenTtlMsMax, tokenTtlMsMin, type KeptToken } from "../../model/permissions/token.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatAge, formatDuration } from "../../format/duration.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag, parseDurationIn } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { formatUnconfirmed } from "../../format/unconfirmed.ts";
import { podTokenNotes } from "./pod-token-notes.ts";
import { overlaps } from "../../model/permissions/namespace-pattern.ts";

export function registerAccess(program: Program, context: CliContext): void {
  // The global -n option keeps only its last value and has a default. The `access` subcommands need every
  // value that was typed, and no default.
  const typed: string[] = [];
  program.on("option:namespace", () => void typed.push(program.opts().namespace));
  const access = program.command("access").helpCommand(false);
  access
    .command("add")
    .description(
      "grant a user a role, replacing any previous grant; repeat -n for each namespace or pattern, such as 'pr-*'",
    )
    .argument("<name>", "the user's account name on the machines, or a name for the token")
    .requiredOption("--role <role>", `one of ${roles.join(", ")}`, flag(parseRole))
    .option("-A, --all-namespaces", "grant access to all namespaces, including future ones")
    .option(
      "--token",
      "create a token for a user without an account; it is printed once and revokes the previous token",
    )
    .option(
      "--expires <duration>",
      "lifetime of the token, such as 90d, or never; required with --token",
      flag(parseTtl),
    )
    .action(async (name, { role, allNamespaces, token, expires }, command) => {
      const flags = command.optsWithGlobals();
      if (allNamespaces === true && typed.length > 0)
        throw usageFailure("-A and -n cannot be used together", "use only one of them");
      if (allNamespaces !== true && typed.length === 0 && role !== "operator")
        throw usageFailure(
          `the ${role} role needs its namespaces on the command line`,
          `add -n ${context.env["MUSTER_NAMESPACE"] || "NAMESPACE"}, or -A for all namespaces`,
        );
      if (token === true && expires === undefined)
        throw usageFailure(
          "a new token needs a lifetime",
          "add --expires with a duration such as 90d, or --expires never",
        );
      const client = connect(flags, context);
      const change = await client.grantAccess({
        name,
        role,
        ...(typed.length === 0 ? {} : { namespaces: typed }),
        ...(token && { token }),
        ...omitUndefined({ allNamespaces, ttlMs: expires }),
      });
      // Standard output contains only the token, so that it can be piped.
      await show(context, flags, change, () => (token ? `${change.token}\n` : formatChange(change)));
      if (token && flags.json !== true) await context.console.writeError(formatChange(change));
      await noteUnreached(context, change);
      for (const note of await podTokenNotes(client, change)) await context.console.writeError(note);
    });
  access
    .command("ls")
    .description("list the users who have access; -n filters by namespace")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const { access: grants } = await connect(flags, context).access();
      const wanted = grants.filter(
        (grant) =>
          typed.length === 0 ||
          (grant.namespaces?.some((own) => typed.some((one) => overlaps(own, one))) ?? true),
      );
      await show(context, flags, wanted, formatGrants);
    });
  access
    .command("rm")
    .description("revoke all of a user's access")
    .argument("<name>", "the user's account name on the machines, or the name of a token")
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      if (typed.length > 0)
        throw usageFailure(
          "access rm revokes access to all namespaces, so it does not accept -n",
          "to revoke access to only some namespaces, run muster access add with -n for each namespace to keep",
        );
      const client = connect(flags, context);
      const change = await client.revokeAccess(name);
      await show(context, flags, change, formatChange);
      await noteUnreached(context, change);
      for (const note of await podTokenNotes(client, change)) await context.console.writeError(note);
    });
}

function parseRole(text: string): Outcome<Role, string> {
  const role = roles.find((known) => known === text);
  return role === undefined ? refused(`is not one of ${roles.join(", ")}`) : ok(role);
}

function parseTtl(text: string): Outcome<number | "never", string> {
  return text === "never" ? ok(text) : parseDurationIn(text, tokenTtlMsMin, tokenTtlMsMax);
}

function formatChange(change: AccessChange): string {
  return `${formatGrantChange(change)}${formatTokenChange(change)}\n`;
}

function formatGrantChange({ name, grant, before }: AccessChange): string {
  if (grant === undefined)
    return before === undefined
      ? `${name} has no access`
      : `${name} no longer has access (had ${formatPermission(before)})`;
  const now = `${name} has ${formatPermission(grant)}`;
  if (before === undefined) return now;
  return isSamePermission(before, grant)
    ? `${name} already has ${formatPermission(grant)}`
    : `${now} (had ${formatPermission(before)})`;
}

function formatTokenChange({ grant, before, token }: AccessChange): string {
  if (grant?.token === undefined) return before?.token === undefined ? "" : "; the token is revoked";
  const expiry = formatExpiry(grant.token);
  if (token === undefined) return `; the token is unchanged${expiry}; use --token to replace it`;
  return `, with this token${expiry}. It is shown only once${before === undefined ? "" : ", and the previous token is revoked"}`;
}

async function noteUnreached(context: CliContext, { withinMs, ...change }: AccessChange): Promise<void> {
  const unconfirmed = formatUnconfirmed(change);
  if (unconfirmed === "") return;
  await context.console.writeError(
    `note: could not notify ${unconfirmed}. The previous access may still apply there until ${formatDuration(withinMs)} after the machine is back\n`,
  );
}

function formatGrants(grants: readonly Grant[]): string {
  if (grants.length === 0) return "only root has access\n";
  const hasTokens = grants.some(({ token }) => token !== undefined);
  return formatTable(
    ["NAME", "ROLE", "NAMESPACES", "GIVEN BY", "AGE", ...(hasTokens ? ["COMES IN BY"] : [])],
    grants.map(({ name, role, namespaces, by, sinceMs, token }) => [
      name,
      role,
      namespaces?.join(",") ?? "(all)",
      by,
      formatAge(Date.now() - sinceMs),
      ...(hasTokens ? [token === undefined ? "account" : `token${formatExpiry(token)}`] : []),
    ]),
  );
}

function formatExpiry(token: KeptToken): string {
  if (token.expiresMs === undefined) return "";
  if (token.isExpired === true && token.expiresMs > Date.now()) return ", expired";
  const time = new Date(token.expiresMs).toISOString().replace(/\.\d+/, "");
  return `, ${isExpired(token, Date.now()) ? "expired" : "until"} ${time}`;
}
