/** `muster invite --cloud-init`. */
import {
  cloudConfig,
  parseDownloadUrl,
  parseSha256,
  type MachineSetup,
} from "../../client/provisioning/cloud-init.ts";
import { connect, show, type AgentFlags } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { parseUpFlags, singleMachineFlags } from "./agent/remote-up-flags.ts";

interface Flags extends AgentFlags {
  readonly json?: true;
  readonly ttl: number;
  readonly token?: true;
  readonly url?: string;
  readonly sha256?: string;
  readonly installed?: true;
  readonly reusable?: true;
}

/** Validates all arguments before it creates the invite. `words` are flags for `muster up`. */
export async function printUserData(
  context: CliContext,
  flags: Flags,
  words: readonly string[],
): Promise<void> {
  const isReusable = flags.reusable === true;
  if (flags.token === true) throw usageFailure("--token and --cloud-init cannot be used together");
  const download = downloadOf(flags);
  if (words.some((word) => /\p{Cc}/u.test(word)))
    throw usageFailure("a flag for the agent contains a control character");
  const { values } = parseUpFlags(words, { ...context, env: {} }, "invite --cloud-init");
  const single = singleMachineFlags.find((flag) => isReusable && values.has(flag));
  if (single !== undefined)
    throw usageFailure(`several machines cannot share one ${single}`, `omit ${single} or --reusable`);
  const invite = await connect(flags, context).invite(flags.ttl, !isReusable);
  const userData = cloudConfig(invite, { download, flags: words });
  await show(context, flags, { ...invite, userData }, () => userData);
  const until = new Date(invite.expiresAtMs).toISOString();
  await context.console.writeError(
    isReusable
      ? `warning: until ${until}, anyone who reads this user data can become root on the fleet, and containers can often read it from the cloud's metadata service. Revoke the invite early with muster invite rm\n`
      : `note: one machine can join with this user data, until ${until}\n`,
  );
}

function downloadOf(flags: Flags): MachineSetup["download"] {
  if (flags.installed === true && (flags.url ?? flags.sha256) === undefined) return undefined;
  if (flags.installed === true || flags.url === undefined || flags.sha256 === undefined)
    throw usageFailure(
      "--cloud-init needs either --url with --sha256, or --installed",
      "serve the muster executable at a URL and get its checksum with sha256sum, or put it into the machine's image",
    );
  const [url, sha256] = [parseDownloadUrl(flags.url), parseSha256(flags.sha256)];
  if (!url.ok) throw usageFailure(`--url ${url.error}`);
  if (!sha256.ok) throw usageFailure(`--sha256 ${sha256.error}`);
  return { url: url.value, sha256: sha256.value };
}
