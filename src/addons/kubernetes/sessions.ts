/**
 * The cache and the object store of each caller. The agent confirms the caller before every request, because
 * a cached read would otherwise outlive a revoked or narrowed grant.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { openObjectStore } from "../../kubernetes/objects/object-store.ts";
import type { ObjectStore } from "../../kubernetes/objects/stored-object.ts";
import { errorMessage } from "../../model/error-message.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Caller, SelfView } from "../../model/permissions/caller.ts";
import type { Reader } from "./reader.ts";
import { openReader } from "./reading/open-reader.ts";
import { statusOf } from "./responses.ts";
import { StatusError } from "./status-error.ts";

/** Each session has a watch, and an agent allows the replicas of one deployment 40 watches. */
export const sessionLimits = { count: 16, idleMs: 5 * 60_000, confirmMs: 2_000 };

/** An authenticated caller's connection to the agent. */
export interface Credential {
  readonly client: MusterClient;
  /** Returns the caller's current grant. Rejects if the caller has none. */
  confirm(): Promise<SelfView>;
  /** Counts a request or stream against the caller's limit, and returns a function that undoes the count. */
  acquireSlot(): () => void;
}

export interface Session {
  readonly credential: Credential;
  readonly caller: Caller;
  readonly client: MusterClient;
  readonly reader: Reader;
  readonly store: ObjectStore;
}

interface OpenSession extends Session {
  readonly requests: Set<AbortController>;
  usedMs: number;
  isConfirming: boolean;
}

export class Sessions {
  readonly #open = new Map<Credential, OpenSession>();
  readonly #closing = new Set<Promise<void>>();
  readonly #timer = setInterval(() => this.#check(), sessionLimits.confirmMs).unref();
  readonly #log: (line: string) => void;
  #isClosed = false;
  #isReconciled = true;

  constructor(log: (line: string) => void) {
    this.#log = log;
  }

  /** Returns the caller's session, which is in use until `request` aborts. The session's end aborts `request`. */
  async acquire(credential: Credential, request: AbortController): Promise<Session> {
    const caller = await this.#confirm(credential);
    request.signal.throwIfAborted();
    const session = this.#open.get(credential) ?? this.#create(credential, caller);
    const release = credential.acquireSlot();
    session.requests.add(request);
    request.signal.addEventListener("abort", () => {
      release();
      session.requests.delete(request);
      session.usedMs = performance.now();
    });
    return session;
  }

  /** Ends all streams, and completes the pending reconciliations. Returns whether all writes took effect. */
  async close(): Promise<boolean> {
    this.#isClosed = true;
    clearInterval(this.#timer);
    for (const credential of this.#open.keys()) this.#end(credential);
    await Promise.all(this.#closing);
    return this.#isReconciled;
  }

  /** Returns the caller's grant, and ends a session that began with another. */
  async #confirm(credential: Credential): Promise<Caller> {
    try {
      const { caller: name, role, namespaces } = await credential.confirm();
      const caller = { name, role, ...omitUndefined({ namespaces }) };
      if (!Bun.deepEquals(caller, this.#open.get(credential)?.caller)) this.#end(credential);
      return caller;
    } catch (error) {
      if ([401, 403].includes(statusOf(error).code)) this.#end(credential);
      throw error;
    }
  }

  #create(credential: Credential, caller: Caller): OpenSession {
    if (this.#isClosed) throw new StatusError("ServiceUnavailable", "the API server is stopping; try again");
    if (this.#open.size >= sessionLimits.count) {
      const idle = [...this.#open.values()].filter(({ requests }) => requests.size === 0);
      const [oldest] = idle.toSorted((a, b) => a.usedMs - b.usedMs);
      if (oldest === undefined)
        throw new StatusError(
          "TooManyRequests",
          `${sessionLimits.count} other tokens have open requests; try again, or give the add-on more replicas`,
        );
      this.#end(oldest.credential);
    }
    const { client } = credential;
    const session: OpenSession = {
      credential,
      caller,
      client,
      reader: openReader(client, caller),
      store: openObjectStore(client, this.#log),
      requests: new Set(),
      usedMs: performance.now(),
      isConfirming: false,
    };
    this.#open.set(credential, session);
    return session;
  }

  /** Ends idle sessions, and confirms the callers that have open streams. */
  #check(): void {
    for (const [credential, session] of this.#open) {
      if (session.requests.size === 0) {
        if (performance.now() - session.usedMs > sessionLimits.idleMs) this.#end(credential);
      } else if (!session.isConfirming) {
        session.isConfirming = true;
        void Promise.allSettled([this.#confirm(credential)]).then(() => (session.isConfirming = false));
      }
    }
  }

  #end(credential: Credential): void {
    const session = this.#open.get(credential);
    if (session === undefined) return;
    this.#open.delete(credential);
    for (const request of session.requests) request.abort();
    session.reader.close();
    const closing = session.store
      .close()
      .catch((error: unknown) => {
        this.#isReconciled = false;
        this.#log(errorMessage(error));
      })
      .finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
  }
}
