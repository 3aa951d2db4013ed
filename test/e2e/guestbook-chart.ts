/** A Helm chart of a web application, with an optional PostgreSQL and Ingress. */
import { join } from "node:path";
import { deadlineMs } from "../wait-for.ts";

export const guestbookChart = join(import.meta.dir, "testdata/guestbook");

export type Values = Readonly<Record<string, string | number | boolean>>;

/** Returns the arguments with which Helm installs or upgrades the release `book`, and waits for it. */
export function release(verb: "install" | "upgrade", namespace: string, values: Values): readonly string[] {
  return [
    ...[verb, "book", guestbookChart, `--namespace=${namespace}`, "--wait", `--timeout=${deadlineMs}ms`],
    verb === "install" ? "--create-namespace" : "--reset-then-reuse-values",
    `--set-json=${JSON.stringify(values)}`,
  ];
}
