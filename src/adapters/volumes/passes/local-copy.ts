/** The agent's side of the child processes that copy volumes within one file system (move-child.ts). */
import { rename } from "node:fs/promises";
import { join } from "node:path";
import * as v from "valibot";
import type { CopyControl, LiveCopy } from "../../../ports/snapshot-store.ts";
import { JsonLines } from "../json-lines.ts";
import { wrapErrors } from "../volume-name.ts";
import { failureSchema, startPass } from "./move-process.ts";
import { treeName } from "./records.ts";

export interface CopiedTree {
  readonly volume: string;
  readonly from: string;
  /** An empty directory, which holds the copy until it is complete. */
  readonly staging: string;
  readonly to: string;
}

const reportSchema = v.union([
  failureSchema,
  v.object({ stage: v.picklist(["copying", "read", "synced"]), bytes: v.number() }),
]);

interface Child extends CopiedTree {
  readonly process: Bun.Subprocess<"pipe", "ignore", "pipe">;
  readonly reports: JsonLines<typeof reportSchema>;
  bytes: number;
}

export class LocalCopy implements LiveCopy {
  readonly #children: readonly Child[];
  readonly #control: CopyControl;

  constructor(command: readonly string[], trees: readonly CopiedTree[], control: CopyControl) {
    this.#control = control;
    this.#children = trees.map((tree) => {
      const process = Bun.spawn([...command, "copy", tree.from, tree.staging], {
        stdio: ["pipe", "ignore", "pipe"],
        env: {},
        signal: control.signal,
        killSignal: "SIGKILL",
      });
      return { ...tree, process, reports: new JsonLines(process.stderr, reportSchema), bytes: 0 };
    });
  }

  pass(onRead?: () => void): Promise<void> {
    return this.#forEach(async (child) => {
      await startPass(child.process.stdin, false);
      await this.#until(child, "read");
      onRead?.();
      await this.#until(child, "synced");
    });
  }

  lastPass(): Promise<void> {
    return this.#forEach(async (child) => {
      await startPass(child.process.stdin, true);
      await this.#until(child, "read");
    });
  }

  complete(): Promise<void> {
    return this.#forEach(async (child) => {
      await this.#until(child, "synced");
      await rename(join(child.staging, treeName), child.to);
    });
  }

  async close(): Promise<void> {
    for (const { process } of this.#children) process.kill("SIGKILL");
    for (const { process } of this.#children) await process.exited;
  }

  async #until(child: Child, stage: "read" | "synced"): Promise<void> {
    const { signal, progress } = this.#control;
    for (;;) {
      const report = await child.reports.next().finally(() => signal.throwIfAborted());
      if ("failure" in report) throw new Error(report.failure);
      child.bytes = report.bytes;
      progress(this.#children.reduce((sum, { bytes }) => sum + bytes, 0));
      if (report.stage === stage) return;
    }
  }

  async #forEach(step: (child: Child) => Promise<void>): Promise<void> {
    try {
      await Promise.all(
        this.#children.map((child) =>
          wrapErrors(`volume ${child.volume} cannot be copied`, child.volume, () => step(child)),
        ),
      );
    } catch (error) {
      await this.close();
      throw error;
    }
  }
}
