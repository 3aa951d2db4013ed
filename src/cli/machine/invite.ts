import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { InvitesView } from "../../model/views.ts";
import { inviteTtlMsMax, inviteTtlMsMin, parseInvite } from "../../node/identity/invite.ts";
import { parseSpan } from "../../manifest/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatAge, formatSpan } from "../../format/duration.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { connect, show, type Program } from "../root.ts";

export function registerInvite(program: Program, context: CliContext): void {
  const invite = program.command("invite").helpCommand(false);
  invite
    .command("ls")
    .description("list the invites of all nodes that still let machines in")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const answer = await connect(flags, context).invites();
      await show(context, flags, answer.invites, formatInvites);
      if (answer.unreachable.length > 0)
        await context.console.complain(`note: not told by ${answer.unreachable.join(", ")}\n`);
    });
  invite
    .command("rm")
    .description("take an invite back: nobody joins by it any more")
    .argument("<invite>", "its id, the start of it, or the token itself", flag(parseInviteId))
    .action(async (wanted, _options, command) => {
      const flags = command.optsWithGlobals();
      const answer = await connect(flags, context).takeInviteBack(wanted);
      await show(context, flags, answer, ({ id }) => `${id.slice(0, shownDigits)}: taken back\n`);
      if (answer.unreachable.length > 0)
        await context.console.complain(
          `note: ${answer.unreachable.join(", ")} could not be told, and asks others before letting anybody in\n`,
        );
    });
  invite
    .option("--ttl <span>", "how long the token is good for, at most 30d", flag(parseTtl), 3_600_000)
    .option("--once", "let one machine in and no other; it has to join at this one")
    .option("--token", "print the token alone, for a file")
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const answer = await connect(flags, context).invite(options.ttl, options.once === true);
      await show(context, flags, answer, ({ token, expiresAtMs, join }) =>
        options.token === true
          ? `${token}\n`
          : [
              "# on the machine that is to join:",
              `muster up --detach --join ${shellWord(join.join(","))} --invite ${token}`,
              `# good until ${new Date(expiresAtMs).toISOString()}; ${options.once === true ? "the first who has the token" : "whoever has the token"} can join`,
              "",
            ].join("\n"),
      );
    });
}

const shownDigits = 8;

function parseInviteId(text: string): Outcome<string, string> {
  if (/^[0-9a-f]{4,32}$/.test(text)) return ok(text);
  try {
    return ok(parseInvite(text).id);
  } catch {
    return refused("is neither an invite nor the id of one");
  }
}

function formatInvites(invites: InvitesView["invites"]): string {
  return formatTable(
    ["INVITE", "MADE BY", "AGE", "ENDS IN", "LETS IN"],
    invites.map(({ id, nodeName, madeAtMs, expiresAtMs, once }) => [
      id.slice(0, shownDigits),
      nodeName,
      formatAge(Date.now() - madeAtMs),
      formatAge(expiresAtMs - Date.now()),
      once ? `one, at ${nodeName}` : "any number",
    ]),
  );
}

function parseTtl(text: string): Outcome<number, string> {
  const span = parseSpan(text);
  if (!span.ok || (span.value >= inviteTtlMsMin && span.value <= inviteTtlMsMax)) return span;
  return { ok: false, error: `is not from ${formatSpan(inviteTtlMsMin)} to ${formatSpan(inviteTtlMsMax)}` };
}

/** Quotes IPv6 addresses, because zsh treats their brackets as a glob pattern. */
function shellWord(addresses: string): string {
  return addresses.includes("[") ? `'${addresses}'` : addresses;
}
