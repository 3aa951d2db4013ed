/**
 * Who is let in. The agent judges each request by its token; this file only keeps strangers from costing the agent anything.
 * A token that the agent has known never waits behind strangers.
 */
import { ProblemError, type Problem } from "../../../model/problem.ts";
import { tokenPattern } from "../../../model/rights/token.ts";
import { bearerOf, digestOf } from "../server/admission.ts";
import type { MakeVisitor, Visitor } from "./visitor.ts";

export const strangerLimits = {
  /** Unknown tokens about which the agent is being asked. */
  checks: 16,
  /** Of one address, and of all, in a round. */
  refusals: 20,
  allRefusals: 1_000,
  roundMs: 10_000,
};

/** So long after its last request a token is out of this process's memory. */
const idleMs = 10 * 60_000;

export class Visitors {
  readonly #make: MakeVisitor;
  /** By the digests of their tokens, as the next two. */
  readonly #known = new Map<string, Visitor>();
  readonly #checks = new Map<string, Promise<Visitor>>();
  readonly #refused = new Map<string, Problem>();
  /** By address, with the checks that are under way. */
  #doubts = new Map<string, number>();
  readonly #rounds = setInterval(() => this.#beginRound(), strangerLimits.roundMs).unref();

  constructor(make: MakeVisitor) {
    this.#make = make;
  }

  /** Rejects with ProblemError. */
  async admit(request: Request): Promise<Visitor> {
    const token = bearerOf(request);
    if (token === undefined || !tokenPattern.test(token))
      throw new ProblemError({
        code: "unauthorized",
        message:
          token === undefined ? "this request has no token" : "this is no token, or only a part of one",
        next: "an operator makes one with muster access add NAME --role ROLE --token",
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

  /** Ends the streams of all. */
  close(): void {
    clearInterval(this.#rounds);
    for (const visitor of this.#known.values()) visitor.end();
  }

  async #check(token: string, digest: string, { headers }: Request): Promise<Visitor> {
    const address = networkOf(headers.get("x-forwarded-for") ?? "");
    const doubts = this.#doubts;
    const { checks, refusals, allRefusals, roundMs } = strangerLimits;
    const isOwnFault = (doubts.get(address) ?? 0) >= refusals;
    if (isOwnFault || this.#checks.size >= checks || this.#refused.size >= allRefusals)
      throw new ProblemError({
        code: "too-many-requests",
        message: `too many unknown tokens have come${isOwnFault ? " from this address" : ""}`,
        next: `ask again in ${roundMs / 1_000} s`,
      });
    const count = (by: number): void => {
      const sum = (doubts.get(address) ?? 0) + by;
      if (sum === 0) doubts.delete(address);
      else doubts.set(address, sum);
    };
    count(1);
    const visitor = this.#make(token, `https://${headers.get("host")}`);
    try {
      await visitor.confirm();
    } catch (error) {
      if (error instanceof ProblemError && error.problem.code === "unauthorized")
        this.#refused.set(digest, error.problem);
      else count(-1);
      throw error;
    }
    count(-1);
    this.#known.set(digest, visitor);
    return visitor;
  }

  #beginRound(): void {
    this.#refused.clear();
    this.#doubts = new Map();
    for (const [digest, visitor] of this.#known)
      if (visitor.ended.aborted || visitor.idleMs > idleMs) this.#known.delete(digest);
  }
}

/** One connection to the Internet has a whole /64 of IPv6. */
function networkOf(address: string): string {
  if (!address.includes(":")) return address;
  const [front = [], back = []] = address.split("::").map((half) => half.split(":").filter(Boolean));
  const zeros = Array.from({ length: 8 - front.length - back.length }, () => "0");
  return [...front, ...zeros, ...back].slice(0, 4).join(":");
}
