/**
 * Access control. All grants are in one directory record that is replicated to every node, so each node
 * authorizes requests locally.
 */
import type { AccessApi } from "../../../api/access.ts";
import {
  changedAccess,
  grantOf,
  hasMark,
  horizonOf,
  withMark,
  type AccessEntry,
  type Given,
  type Mark,
} from "../../../core/directory/kinds/access.ts";
import { nextHorizon, withinHorizon } from "../../../core/directory/kinds/access-horizon.ts";
import {
  accessNamesMax,
  accountNameError,
  grantNamespacesMax,
  isSamePermission,
  usersMax,
  formatPermission,
  type AccessChange,
  type AccessView,
  type Grant,
  type GrantRequest,
} from "../../../model/permissions/access.ts";
import { countsAsEditor, type Caller } from "../../../model/permissions/caller.ts";
import { isExpired, tokenBytes, tokenPrefix, withoutTokens } from "../../../model/permissions/token.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { behindProblem } from "../../../model/fleet/protocol.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { caughtUpWithinMs, FleetRecord, type FleetRecordPorts } from "../directory/fleet-record.ts";
import { Lifetimes } from "./lifetimes.ts";
import type { WaitingClient } from "../../../api/writes.ts";
import { checkClient } from "../../peers/deadlines.ts";
import { anySelects, normalizeSelectors } from "../../../model/permissions/namespace-pattern.ts";

/** Maximum delay before token expiry is rechecked, because the wall clock may be adjusted in the meantime. */
const expiryRecheckMs = 60_000;

export class Access implements AccessApi {
  readonly #ports: FleetRecordPorts;
  readonly #record: FleetRecord<"access">;
  readonly #lifetimes: Lifetimes<Grant>;
  #grants: readonly Grant[] = [];
  #writer: string | undefined;
  readonly #listeners: (() => void)[] = [];
  #cancelExpiry = (): void => {};

  constructor(ports: FleetRecordPorts) {
    this.#ports = ports;
    this.#record = new FleetRecord(ports, {
      kind: "access",
      subject: "access grants",
      prune: withinHorizon,
    });
    this.#lifetimes = new Lifetimes(ports, {
      subject: "tokens",
      list: async () => this.#unended(),
      describe: ({ token, sinceMs }) => ({
        key: `${token?.sha256.slice(0, 16)} ${sinceMs} ${token?.expiresMs}`,
        lifetimeMs: (token?.expiresMs ?? Infinity) - sinceMs,
      }),
      end: async (ended) => this.#mark(ended, "expired"),
    });
    this.#record.listen(() => {
      this.#grants = this.#record.entries.flatMap((entry) => grantOf(entry) ?? []);
      this.#lifetimes.check();
      this.#notify();
    });
  }

  async start(): Promise<void> {
    await this.#record.start();
  }

  close(): void {
    this.#cancelExpiry();
    this.#lifetimes.close();
    this.#record.close();
  }

  current(): readonly Grant[] {
    const nowMs = this.#ports.clock.wallMs();
    return this.#record.hasCaughtUp ? this.#grants.filter((grant) => this.#isValid(grant, nowMs)) : [];
  }

  hasCaughtUp(): boolean {
    return this.#record.hasCaughtUp;
  }

  /**
   * Returns true if some user is an editor or deployer of `namespace`, or of any namespace if it is omitted.
   * Unlike `current`, this method uses the grants on disk even before they are synchronized with the fleet,
   * because replicas start before that synchronization.
   */
  hasEditor(namespace?: string): boolean {
    return this.#grants.some(
      (one) => countsAsEditor(one) && (namespace === undefined || anySelects(one.namespaces, namespace)),
    );
  }

  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  async list(): Promise<readonly Grant[]> {
    await this.#record.read();
    return this.#grants;
  }

  revokedNames(): readonly string[] {
    return this.#record.entries
      .filter((entry) => entry.changes.length > 0 && grantOf(entry) === undefined)
      .map(({ name }) => name);
  }

  /**
   * Restores grants from a backup, only for user names that this node does not know. If a machine of the old
   * fleet later appears with a different grant for a user, the lesser permission wins. Resolves once the
   * grants are on this node's disk. Each token is restored as expired, because it may have been revoked since.
   */
  async restore({ access, takenBack }: AccessView): Promise<void> {
    const above = this.#newestCount();
    const nowMs = Math.floor(this.#ports.clock.wallMs());
    const saved = [
      ...access.map(({ name, token, ...given }) => {
        if (token === undefined) return this.#entryWith(name, given, above);
        const ended = { sha256: token.sha256, expiresMs: Math.min(token.expiresMs ?? nowMs, nowMs) };
        return withMark(this.#entryWith(name, { ...given, token: ended }, above), "expired", ended, above);
      }),
      ...takenBack.map((name) => this.#entryWith(name, "taken-back", above)),
    ];
    await this.#record.broadcast(saved.filter(({ name }) => this.#record.get(name) === undefined));
    await this.#record.save();
  }

  async add(
    given: GrantRequest,
    options: { readonly by: string } & WaitingClient,
  ): Promise<Outcome<AccessChange, Problem>> {
    const { name, role, ttlMs } = given;
    const namespaces = given.namespaces && normalizeSelectors(given.namespaces);
    const right = { role, ...omitUndefined({ namespaces }) };
    const wanted = { name, ...right };
    const fault = nameProblem(name) ?? permissionProblem(wanted) ?? this.#record.unsettled();
    if (fault !== undefined) return refused(fault);
    // An agent with protocol 6 would reject the whole record, and so miss later revocations.
    const behind = role === "deployer" ? this.#ports.discovery.behind(7) : [];
    if (behind.length > 0) return refused(behindProblem(behind));
    await this.#record.read();
    await this.#compact();
    await checkClient(options);
    const before = this.#grantOf(name);
    const nowMs = Math.floor(this.#ports.clock.wallMs());
    const problem = this.#limitProblem(name, nowMs) ?? tokenProblem(given, before, nowMs);
    if (problem !== undefined) return refused(problem);
    const newToken =
      given.token === true ? tokenPrefix + this.#ports.entropy.bytes(tokenBytes).toHex() : undefined;
    const tokenHash = newToken === undefined ? before?.token : { sha256: sha256Hex(newToken) };
    const token =
      tokenHash && ttlMs !== undefined
        ? { sha256: tokenHash.sha256, ...(ttlMs !== "never" && { expiresMs: nowMs + ttlMs }) }
        : tokenHash;
    const isSame = before !== undefined && isSamePermission(before, wanted) && token === before.token;
    // A token's remaining lifetime is counted from `sinceMs`, and must not grow when a clock goes back.
    const earliestMs = token?.expiresMs !== undefined && token === before?.token ? before.sinceMs : nowMs;
    const { sinceMs, by } = isSame ? before : { sinceMs: Math.max(nowMs, earliestMs), by: options.by };
    // A change of an existing grant gets a low count. If this node has missed the grant's revocation, the
    // horizon that drops the revocation then drops this change too.
    const above = before === undefined || newToken !== undefined ? this.#newestCount() : this.#horizonCount();
    const change = await this.#change(name, { ...right, sinceMs, by, ...(token && { token }) }, above);
    const { grant } = change;
    if (grant !== undefined && isSamePermission(grant, wanted) && grant.token?.sha256 === token?.sha256)
      return ok({ ...change, changed: !isSame, ...omitUndefined({ token: newToken }) });
    return refused({
      code: "conflict",
      message: `the access of ${name} was also changed on another machine, and the lesser permission wins: ${name} ${change.grant === undefined ? "has no access" : `has ${formatPermission(change.grant)}`}`,
      next: "run the command again to override that change",
    });
  }

  async remove(name: string, client: WaitingClient = {}): Promise<Outcome<AccessChange, Problem>> {
    const fault = nameProblem(name) ?? this.#record.unsettled();
    if (fault !== undefined) return refused(fault);
    await this.#record.read();
    if (this.#record.get(name) === undefined) {
      // An unresponsive machine may have a grant for this name that is unknown here. In that case, record the
      // revocation anyway.
      const { unreachable, confirmedShare = 1 } = await this.#record.broadcast([]);
      const mayHave = unreachable.length > 0 || confirmedShare < 1;
      if (this.#record.get(name) === undefined && !(mayHave && this.#record.entries.length < accessNamesMax))
        return refused(this.#unknown(name));
    }
    await checkClient(client);
    const change = await this.#change(name, "taken-back", this.#newestCount());
    return ok({ ...change, changed: change.before !== undefined });
  }

  /** Notifies the listeners now, and again when the next token expires. */
  #notify(): void {
    const { clock } = this.#ports;
    const nowMs = clock.wallMs();
    const leftMs = this.#grants.map(({ token }) => (token?.expiresMs ?? 0) - nowMs).filter((ms) => ms > 0);
    this.#cancelExpiry();
    if (leftMs.length > 0)
      this.#cancelExpiry = clock.at(clock.now() + Math.min(expiryRecheckMs, ...leftMs), () => this.#notify());
    for (const listener of this.#listeners) listener();
  }

  /** Drops old changes if the record has too many. Only a grant adds a name, so only a grant needs this. */
  async #compact(): Promise<void> {
    if (nextHorizon(this.#record.entries) === undefined) return;
    // The horizon drops each old change that it does not list, so first collect those of all nodes.
    await this.#record.broadcast([]);
    const entry = nextHorizon(this.#record.entries);
    if (entry !== undefined) await this.#record.broadcast([entry]);
  }

  #horizonCount(): number {
    return horizonOf(this.#record.entries)?.upTo ?? 0;
  }

  /** The wall clock is only a lower bound. It keeps a new change of a stale node above the fleet's horizon. */
  #newestCount(): number {
    return this.#record.entries
      .flatMap(({ changes }) => changes)
      .reduce(
        (most, { count }) => Math.max(most, count),
        Math.max(this.#horizonCount(), Math.floor(this.#ports.clock.wallMs())),
      );
  }

  /**
   * An overdue token is valid again once a clock that was ahead is corrected. A clock before the token's creation
   * shows no such correction.
   */
  #isValid(grant: Grant, nowMs: number): boolean {
    return !isExpired(grant.token, nowMs) && (nowMs >= grant.sinceMs || !this.#isOverdue(grant));
  }

  #isOverdue({ name, token }: Grant): boolean {
    return token !== undefined && hasMark(this.#record.get(name)?.changes ?? [], "overdue", token);
  }

  /** Returns the tokens whose end is not stored yet, and marks those that are overdue. */
  #unended(): readonly Grant[] {
    const nowMs = this.#ports.clock.wallMs();
    const all = this.#grants.filter(({ token }) => token?.expiresMs !== undefined && !token.isExpired);
    this.#mark(
      all.filter((grant) => isExpired(grant.token, nowMs) && !this.#isOverdue(grant)),
      "overdue",
    );
    return all;
  }

  /** Every node makes the same marks, and the record's anti-entropy spreads them. */
  #mark(grants: readonly Grant[], mark: Mark): void {
    const marked = grants.flatMap(({ name, token }) => {
      const entry = this.#record.get(name);
      return entry && token ? withMark(entry, mark, token, this.#horizonCount()) : [];
    });
    this.#record.merge(marked);
  }

  async #change(
    name: string,
    value: Given | "taken-back",
    above: number,
  ): Promise<Omit<AccessChange, "changed">> {
    const before = this.#grantOf(name);
    const confirmations = await this.#record.broadcast([this.#entryWith(name, value, above)]);
    const grant = this.#grantOf(name);
    return {
      name,
      ...(grant && { grant }),
      ...(before && { before }),
      ...confirmations,
      withinMs: caughtUpWithinMs,
    };
  }

  #entryWith(name: string, value: Given | "taken-back", above: number): AccessEntry {
    this.#writer ??= this.#ports.entropy.bytes(6).toHex();
    return changedAccess(this.#record.get(name) ?? { name, changes: [] }, this.#writer, value, above);
  }

  #grantOf(name: string): Grant | undefined {
    return this.#grants.find((grant) => grant.name === name);
  }

  #limitProblem(name: string, nowMs: number): Problem | undefined {
    const valid = this.#grants.filter(({ token }) => !isExpired(token, nowMs));
    if (!valid.some((grant) => grant.name === name) && valid.length >= usersMax)
      return {
        code: "conflict",
        message: `cannot grant access to ${name}: ${usersMax} users have access, which is the limit for a fleet`,
        next: "revoke another user's access first",
      };
    if (this.#record.get(name) === undefined && this.#record.entries.length >= accessNamesMax)
      return {
        code: "conflict",
        message: `cannot grant access to ${name}: ${accessNamesMax} different names have had access, which is the limit for a fleet`,
        next: "use the name of an account that had access before",
      };
    return undefined;
  }

  #unknown(name: string): Problem {
    const names = this.#grants.map((grant) => grant.name);
    const some = `${names.slice(0, 5).join(", ")}${names.length > 5 ? " and others" : ""}`;
    return {
      code: "not-found",
      message: `${name} has ${horizonOf(this.#record.entries) === undefined ? "never had" : "no"} access`,
      next: names.length === 0 ? "only root has access" : `users with access: ${some}`,
    };
  }
}

function nameProblem(name: string): Problem | undefined {
  const fault = accountNameError(name);
  if (fault === undefined) return undefined;
  return {
    code: "invalid-request",
    message: `${JSON.stringify(withoutTokens(name).slice(0, 64))} is not a valid name: ${fault}`,
  };
}

/**
 * Validates the token options. A name cannot switch between a Unix account and a token until its access is
 * revoked. Omitting the token flag by mistake therefore cannot admit a Unix account or lock out a token's
 * holder.
 */
function tokenProblem(
  { name, token, ttlMs }: GrantRequest,
  before: Grant | undefined,
  nowMs: number,
): Problem | undefined {
  if (token === true)
    return before === undefined || before.token !== undefined
      ? undefined
      : {
          code: "conflict",
          message: `${name} already has access as an account, and an account and a token cannot share a name`,
          next: "give the token a different name, or revoke the account's access first",
        };
  if (isExpired(before?.token, nowMs))
    return {
      code: "conflict",
      message: `the token of ${name} has expired`,
      next: "add --token to issue a new token, or revoke the access",
    };
  return ttlMs === undefined || before?.token !== undefined
    ? undefined
    : {
        code: "invalid-request",
        message: `only tokens can expire, and ${name} has no token`,
        next: "add --token to issue a token, or omit --expires",
      };
}

function permissionProblem({ role, namespaces }: Caller): Problem | undefined {
  if (namespaces === undefined) return undefined;
  const code = "invalid-request";
  if (role === "operator")
    return {
      code,
      message: "the operator role cannot be limited to namespaces",
      next: "omit the namespaces, or use the editor role",
    };
  if (namespaces.length > 0 && namespaces.length <= grantNamespacesMax) return undefined;
  return {
    code,
    message: `a grant must list 1 to ${grantNamespacesMax} namespaces, not ${namespaces.length}`,
    next: "use a pattern, or grant access to all namespaces",
  };
}
