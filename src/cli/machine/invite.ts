import { preferredAddresses } from "../../model/fleet/websocket-address.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { InvitesView } from "../../model/views.ts";
import { inviteTtlMsMax, inviteTtlMsMin, parseInvite } from "../../node/identity/invite.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatAge } from "../../format/duration.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag, parseDurationIn } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { connect, show, type Program } from "../root.ts";

export function registerInvite(program: Program, context: CliContext): void {
  const invite = program.command("invite").helpCommand(false);
  invite
    .command("ls")
    .description("list the valid invites of all nodes")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const response = await connect(flags, context).invites();
      await show(context, flags, response.invites, formatInvites);
      if (response.unreachable.length > 0)
        await context.console.writeError(`note: no response from ${response.unreachable.join(", ")}\n`);
    });
  invite
    .command("rm")
    .description("revoke an invite so that no machine can join with it")
    .argument("<invite>", "invite id, id prefix, or the token itself", flag(parseInviteId))
    .action(async (wanted, _options, command) => {
      const flags = command.optsWithGlobals();
      const response = await connect(flags, context).revokeInvite(wanted);
      await show(context, flags, response, ({ id }) => `${id.slice(0, shownDigits)}: revoked\n`);
      if (response.unreachable.length > 0)
        await context.console.writeError(
          `note: could not notify ${response.unreachable.join(", ")}; a node checks with the others before it accepts an invite\n`,
        );
    });
  invite
    .option("--ttl <duration>", "how long the token is valid, at most 30d", flag(parseTtl), 3_600_000)
    .option("--once", "allow one machine to join, through this node or its relay (the default)")
    .option("--reusable", "allow any number of machines to join, through any node")
    .option("--token", "print only the token, for example to write it to a file")
    .option("--cloud-init", "print cloud-init user data that makes one machine join")
    .option("--url <url>", "with --cloud-init: where the machine downloads the muster executable")
    .option("--sha256 <checksum>", "with --url: the SHA-256 checksum of the executable")
    .option("--installed", "with --cloud-init: the machine's image already has Muster")
    .argument("[flags...]", "with --cloud-init: flags for `muster up`; put -- before them")
    .action(async (words, options, command) => {
      const flags = command.optsWithGlobals();
      if (words[0]?.startsWith("-") === false)
        throw usageFailure(
          `unknown command ${JSON.stringify(words[0])}`,
          "the subcommands of invite are ls and rm",
        );
      const isReusable = options.reusable === true;
      if (isReusable && options.once === true)
        throw usageFailure("--once and --reusable cannot be used together");
      if (options.cloudInit === true)
        return (await import("./invite-cloud-init.ts")).printUserData(context, flags, words);
      if ((options.url ?? options.sha256 ?? options.installed ?? words[0]) !== undefined)
        throw usageFailure("--url, --sha256, --installed and flags for the agent require --cloud-init");
      const response = await connect(flags, context).invite(options.ttl, !isReusable);
      await show(context, flags, response, ({ token, expiresAtMs, join }) =>
        options.token === true
          ? `${token}\n`
          : [
              ...joinCommands(join, token),
              `# valid until ${new Date(expiresAtMs).toISOString()}; ${isReusable ? "any machine with the token can join" : "one machine can join (--reusable admits several)"}`,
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
    return refused("is neither an invite token nor an invite id");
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
      once ? `one machine, through ${nodeName}` : "any number",
    ]),
  );
}

function parseTtl(text: string): Outcome<number, string> {
  return parseDurationIn(text, inviteTtlMsMin, inviteTtlMsMax);
}

/** Returns the command for each transport of the inviting node. */
function joinCommands(join: readonly string[], token: string): readonly string[] {
  const command = (addresses: readonly string[]): string =>
    `muster up --detach --join ${shellWord(addresses.join(","))} --invite ${token}`;
  const usual = preferredAddresses(join, ["tls"]);
  const urls = join.filter((address) => !usual.includes(address));
  // The alternative is a comment, so that pasting all lines starts one agent.
  const alternative = ["# or, if its network allows only HTTPS:", `#   ${command(urls)}`];
  return [
    "# run this on the machine that should join:",
    command(usual),
    ...(urls.length > 0 ? alternative : []),
  ];
}

/** Quotes IPv6 addresses, because zsh treats their brackets as a glob pattern. */
function shellWord(addresses: string): string {
  return addresses.includes("[") ? `'${addresses}'` : addresses;
}
