/** What doctor says of one thing that it looked at. */
import type { Answer, MachineFacts } from "./machine-facts.ts";
import { distributionIds, installAdvice, type Need } from "./packages.ts";

/** `failed`: no replica runs here as it should. `warning`: it may bite later. */
export type FindingStatus = "ok" | "warning" | "failed";

export interface Finding {
  /** Stable, for programs. */
  readonly check: string;
  readonly status: FindingStatus;
  readonly detail: string;
  /** What to do; absent when all is well. */
  readonly advice?: string;
}

export function ok(check: string, detail: string): Finding {
  return { check, status: "ok", detail };
}

export function failed(check: string, detail: string, advice: string): Finding {
  return { check, status: "failed", detail, advice };
}

export function warning(check: string, detail: string, advice: string): Finding {
  return { check, status: "warning", detail, advice };
}

export function install(facts: MachineFacts, ...needs: readonly Need[]): string {
  return installAdvice(distributionIds(facts.osRelease), needs);
}

/** Where a program says so, its error; nft shows the place in the text below that. */
export function causeOf({ said, exitCode }: Answer): string {
  return (
    /\bError: (.+)/.exec(said)?.[1] ??
    said
      .split("\n")
      .map((line) => line.trim())
      .findLast((line) => line !== "" && !/^\^+$/.test(line)) ??
    `exit code ${exitCode}`
  );
}
