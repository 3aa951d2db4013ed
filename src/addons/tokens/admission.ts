/**
 * Admission control for the bearer tokens that an add-on receives. Authentication is left to the agent,
 * which checks every request. This file only protects the agent from overload, by rate-limiting tokens that
 * have not been verified yet. Requests with a verified token are never delayed by this limit.
 */
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { tokenPattern } from "../../model/permissions/token.ts";
import { bearerOf, digestOf } from "./bearer.ts";
import type { CreateTokenHolder, TokenHolder } from "./token-holder.ts";

export const unknownTokenLimits = {
  /** Maximum number of unknown tokens being verified at the same time. */
  checks: 16,
  /**
   * Maximum number of rejected tokens in each `roundMs` window: `refusals` per client address, and
   * `allRefusals` in total.
   */
  refusals: 20,
  allRefusals: 1_000,
  roundMs: 10_000,
};

/** A token that has been unused for this long is dropped from memory. */
const idleMs = 10 * 60_000;

export class TokenHolders<Holder extends TokenHolder> {
  readonly #make: CreateTokenHolder<Holder>;
  /**
   * The verified tokens. `#known`, `#checks` (verifications in progress) and `#refused` are all keyed by the
   * token's hash.
   */
  readonly #known = new Map<string, Holder>();
  readonly #checks = new Map<string, Promise<Holder>>();
  readonly #refused = new Map<string, Problem>();
  /** The number of rejected and pending token verifications per client address. */
  #attempts = new Map<string, number>();
  readonly #rounds = setInterval(() => this.#beginRound(), unknownTokenLimits.roundMs).unref();

  constructor(make: CreateTokenHolder<Holder>) {
    this.#make = make;
  }

  /** Verifies the request's token if necessary, and returns its `TokenHolder`. Rejects with ProblemError. */
  async admit(request: Request): Promise<Holder> {
    const token = bearerOf(request);
    if (token === undefined || !tokenPattern.test(token))
      throw new ProblemError({
        code: "unauthorized",
        message: token === undefined ? "this request has no token" : "the token is malformed or incomplete",
        next: "an operator can create one with muster access add NAME --role ROLE -n NAMESPACE --token --expires 90d",
      });
    const digest = digestOf(token);
    const known = this.#known.get(digest);
    if (known !== undefined && !known.ended.aborted) return known;
    const refused = this.#refused.get(digest);
    if (refused !== undefined) throw new ProblemError(refused);
    const running = this.#checks.get(digest);
    if (running !== undefined) return running;
    const check = this.#check(token, digest, request).finally(() => this.#checks.delete(digest));
    this.#checks.set(digest, check);
    return check;
  }

  /** Closes the streams of all token holders. */
  close(): void {
    clearInterval(this.#rounds);
    for (const holder of this.#known.values()) holder.end();
  }

  async #check(token: string, digest: string, { headers }: Request): Promise<Holder> {
    const address = networkOf(headers.get("x-forwarded-for") ?? "");
    const attempts = this.#attempts;
    const { checks, refusals, allRefusals, roundMs } = unknownTokenLimits;
    const isAddressLimit = (attempts.get(address) ?? 0) >= refusals;
    if (isAddressLimit || this.#checks.size >= checks || this.#refused.size >= allRefusals)
      throw new ProblemError({
        code: "too-many-requests",
        message: `too many attempts with invalid or unverified tokens${isAddressLimit ? " from this address" : ""}`,
        next: `try again in ${roundMs / 1_000} s`,
      });
    const count = (by: number): void => {
      const sum = (attempts.get(address) ?? 0) + by;
      if (sum === 0) attempts.delete(address);
      else attempts.set(address, sum);
    };
    count(1);
    const holder = this.#make(token, `https://${headers.get("host")}`);
    try {
      await holder.confirm();
    } catch (error) {
      if (error instanceof ProblemError && error.problem.code === "unauthorized")
        this.#refused.set(digest, error.problem);
      else count(-1);
      throw error;
    }
    count(-1);
    this.#known.set(digest, holder);
    return holder;
  }

  #beginRound(): void {
    this.#refused.clear();
    this.#attempts = new Map();
    for (const [digest, holder] of this.#known)
      if (holder.ended.aborted || holder.idleMs > idleMs) this.#known.delete(digest);
  }
}

/**
 * Returns the rate limit key of an address. IPv6 addresses are grouped by /64, because one client usually has
 * a whole /64.
 */
function networkOf(address: string): string {
  if (!address.includes(":")) return address;
  const [front = [], back = []] = address.split("::").map((half) => half.split(":").filter(Boolean));
  const zeros = Array.from({ length: 8 - front.length - back.length }, () => "0");
  return [...front, ...zeros, ...back].slice(0, 4).join(":");
}
