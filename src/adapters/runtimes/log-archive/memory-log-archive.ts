/** The logs of a simulated machine's removed containers. Nothing is ever dropped. */
import { logOwnerOf } from "../../../model/container/labels.ts";
import type { LogLine } from "../../../model/container/log-line.ts";
import type { ContainerSpec, LogReadOptions } from "../../../ports/container-runtime.ts";
import type { ArchivedLog, LogArchive } from "../../../ports/log-archive.ts";

export class MemoryLogArchive implements LogArchive {
  readonly #logs = new Map<string, { readonly log: ArchivedLog; readonly lines: readonly LogLine[] }>();

  add({ id, labels }: Pick<ContainerSpec, "id" | "labels">, lines: readonly LogLine[]): void {
    const [owner, first, last] = [logOwnerOf(labels), lines[0], lines.at(-1)];
    if (owner === undefined || first === undefined || last === undefined) return;
    this.#logs.set(id, { log: { ...owner, id, firstMs: first.atMs, lastMs: last.atMs }, lines });
  }

  async list(): Promise<readonly ArchivedLog[]> {
    return [...this.#logs.values()].map(({ log }) => log).toSorted((a, b) => a.firstMs - b.firstMs);
  }

  async *read(id: string, options: Omit<LogReadOptions, "follow">): AsyncIterable<LogLine> {
    const { sinceMs = 0, tail = Infinity } = options;
    const lines = (this.#logs.get(id)?.lines ?? []).filter(({ atMs }) => atMs >= sinceMs);
    yield* lines.slice(Math.max(0, lines.length - tail));
  }
}
