/** The note about access that `muster up --restore` prints. A backup lacks the revocations that followed it. */
import type { Grant } from "../model/permissions/access.ts";
import { commandOf } from "../model/problems/advice-text.ts";

/** Returns the accounts that regain access, and a command that replaces each token that was valid at the backup. */
export function accessNote(grants: readonly Grant[]): string {
  const accounts = grants.filter(({ token }) => token === undefined).map(({ name }) => name);
  const commands = grants.flatMap(({ token, sinceMs, ...grant }) => {
    if (token === undefined || token.isExpired === true) return [];
    const expires =
      token.expiresMs === undefined ? "never" : `${Math.ceil((token.expiresMs - sinceMs) / 86_400_000)}d`;
    return `  ${commandOf({ kind: "grant-access", ...grant })} --token --expires ${expires}\n`;
  });
  const regained = `note: these accounts regain access: ${accounts.join(", ")}; repeat any muster access rm since the backup\n`;
  const ended = `note: a restore ends all tokens; create the ones that you still need, and update their clients and secrets:\n${commands.join("")}`;
  return (accounts.length > 0 ? regained : "") + (commands.length > 0 ? ended : "");
}
