/** The dashboard's session for one access token. */
import { withHostFlag } from "../../../client/connection/host-flag-hints.ts";
import { TokenHolder, type AddonSocket, type CreateTokenHolder } from "../../tokens/token-holder.ts";
import { suggestedCommands } from "../command-prefixes.ts";
import type { PageAccess } from "../server/page-access.ts";
import type { PageSession } from "../server/page-session.ts";
import { SharedWatch } from "../server/shared-watch.ts";

const commands = new Set(suggestedCommands.map((command) => command.replace(/ .*/, "")));

export function tokenHolderFactory(path: string): CreateTokenHolder<PageTokenHolder> {
  const socket = { addon: "ui", path, taken: 0 };
  return (token, origin) => new PageTokenHolder(socket, token, origin);
}

export class PageTokenHolder extends TokenHolder implements PageSession {
  readonly reach: PageAccess;
  readonly watch: SharedWatch;

  constructor(socket: AddonSocket, token: string, origin: string) {
    super(socket, token);
    this.reach = {
      client: this.client,
      namespace: undefined,
      isReadOnly: false,
      aimed: (advice) => withHostFlag(advice, { typed: `--host ${origin}`, reach: "fleet", commands }),
      explained: (problem) => {
        // End the session only after the current tick, so that the open pages receive the error before their
        // streams close.
        if (problem.code === "unauthorized") setImmediate(() => this.end());
        return problem;
      },
    };
    this.watch = new SharedWatch(this.reach);
  }
}
