/**
 * Maintains an API socket for root, and for each user who has access and an account on this machine.
 *
 * An access change is applied immediately, using the cached accounts, so that a revocation never waits for an
 * account server such as LDAP. Account changes produce no notification, so accounts are polled.
 */
import { errorMessage } from "../../model/error-message.ts";
import { covers, type Grant } from "../../model/permissions/access.ts";
import { rootCaller, type Caller } from "../../model/permissions/caller.ts";
import type { Logger } from "../../ports/logger.ts";
import { lookUpAccounts, type LookUpAccounts } from "./accounts.ts";
import { UserSocketDirectory } from "./socket-directory.ts";
import { UserSocket, type UserSocketParts } from "./user-socket.ts";

export interface UserSocketsOptions {
  readonly directory: string;
  readonly logger: Logger;
  /** Overrides the account lookup and its poll interval. */
  readonly accounts?: { readonly lookUp: LookUpAccounts; readonly pauseMs: number };
}

export interface UserGrants {
  current(): readonly (Caller & Pick<Grant, "token">)[];
  listen(changed: () => void): void;
}

const machineAccounts = { lookUp: lookUpAccounts, pauseMs: 2_000 };

/**
 * Starts serving the user sockets. If the directory is unusable, logs a warning and returns undefined, and
 * the agent runs without them.
 */
export async function serveUserSockets(
  users: UserGrants,
  serve: UserSocketParts["serve"],
  { directory: path, logger, accounts = machineAccounts }: UserSocketsOptions,
): Promise<UserSockets | undefined> {
  let directory: UserSocketDirectory;
  try {
    directory = new UserSocketDirectory(path);
  } catch (error) {
    logger.warn(
      "cannot create user sockets; restart the agent with another --people-dir, or with --people-dir off",
      {
        reason: errorMessage(error),
      },
    );
    return undefined;
  }
  const sockets = new UserSockets(users, { directory, logger, serve }, accounts);
  await sockets.start();
  return sockets;
}

class UserSockets {
  readonly #users: UserGrants;
  readonly #parts: UserSocketParts;
  readonly #accounts: Required<UserSocketsOptions>["accounts"];
  readonly #sockets = new Map<string, UserSocket>();
  /**
   * Names of the users whose socket error was already logged, so that a persistent error is logged once. The
   * empty string stands for an error in the account lookup.
   */
  readonly #loggedErrors = new Set<string>();
  #uids: ReadonlyMap<string, number> = new Map();
  #lookUp: "idle" | "running" | "wanted-again" = "idle";
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(users: UserGrants, parts: UserSocketParts, accounts: Required<UserSocketsOptions>["accounts"]) {
    this.#users = users;
    this.#parts = parts;
    this.#accounts = accounts;
  }

  /**
   * Waits only for root's socket, so that agent startup does not depend on an account server such as LDAP.
   */
  async start(): Promise<void> {
    this.#users.listen(() => {
      void this.#reconcile();
      void this.#pollAccounts();
    });
    await this.#reconcile();
    void this.#pollAccounts();
  }

  async close(graceMs: number): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    const closed = [...this.#sockets.values()].map((socket) => socket.close(graceMs));
    await Promise.allSettled(closed);
    this.#parts.directory.close();
  }

  /**
   * Returns the grants that belong to system accounts. Token grants are excluded, because a system account
   * with the same name as a token is a different user.
   */
  #accountGrants(): readonly Caller[] {
    return this.#users.current().filter(({ name, token }) => name !== rootCaller.name && token === undefined);
  }

  /**
   * Looks up the accounts and reconciles the sockets. Only one lookup runs at a time. If a lookup fails, the
   * cached accounts stay in use.
   */
  async #pollAccounts(): Promise<void> {
    if (this.#isClosed) return;
    if (this.#lookUp !== "idle") return void (this.#lookUp = "wanted-again");
    clearTimeout(this.#timer);
    this.#lookUp = "running";
    const names = this.#accountGrants().map(({ name }) => name);
    await this.#logFailureOnce(
      "",
      "cannot look up this machine's user accounts; using the last known ones",
      async () => {
        this.#uids = names.length === 0 ? new Map() : await this.#accounts.lookUp(names);
      },
    );
    await this.#reconcile();
    const pauseMs = this.#lookUp === "running" ? this.#accounts.pauseMs : 0;
    this.#lookUp = "idle";
    if (!this.#isClosed) this.#timer = setTimeout(() => void this.#pollAccounts(), pauseMs);
  }

  /**
   * Reconciles the sockets with the grants. All decisions are made before the first await, so concurrent
   * calls do not conflict.
   */
  async #reconcile(): Promise<void> {
    if (this.#isClosed) return;
    const wanted = new Map([[rootCaller.name, { caller: rootCaller, uid: process.geteuid?.() ?? 0 }]]);
    for (const caller of this.#accountGrants()) {
      const uid = this.#uids.get(caller.name);
      if (uid !== undefined) wanted.set(caller.name, { caller, uid });
    }
    const steps = [...new Set([...wanted.keys(), ...this.#sockets.keys()])].map((name) =>
      this.#logFailureOnce(name, "cannot create a user's API socket; retrying", () =>
        this.#reconcileSocket(name, wanted.get(name)),
      ),
    );
    await Promise.all(steps);
  }

  async #reconcileSocket(
    name: string,
    wanted: { readonly caller: Caller; readonly uid: number } | undefined,
  ): Promise<void> {
    const socket = this.#sockets.get(name);
    if (socket !== undefined && socket.uid === wanted?.uid && covers(wanted.caller, socket.caller)) {
      socket.caller = wanted.caller;
      if (socket.isIntact) return;
    }
    if (socket !== undefined) this.#closeSocket(name, socket, wanted !== undefined);
    if (wanted === undefined) return;
    const opened = new UserSocket(this.#parts, wanted.caller, wanted.uid);
    this.#sockets.set(name, opened);
    try {
      await opened.open();
    } catch (error) {
      if (this.#sockets.get(name) === opened) this.#closeSocket(name, opened, true);
      throw error;
    }
  }

  #closeSocket(name: string, socket: UserSocket, keepsAccess: boolean): void {
    this.#sockets.delete(name);
    void socket.revoke({ keepsAccess });
  }

  async #logFailureOnce(user: string, message: string, step: () => Promise<void>): Promise<void> {
    try {
      await step();
      this.#loggedErrors.delete(user);
    } catch (error) {
      if (this.#loggedErrors.has(user)) return;
      this.#loggedErrors.add(user);
      this.#parts.logger.warn(message, { person: user || undefined, reason: errorMessage(error) });
    }
  }
}
