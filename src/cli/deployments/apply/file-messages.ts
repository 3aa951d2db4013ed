/** Shows the warnings and notes about Kubernetes files and shared volumes. */
import type { Note } from "../../../applying/note.ts";
import { formatMessage } from "../../../applying/resolved.ts";
import type { FileMessage } from "../../../kubernetes/files/file-object.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { CliContext } from "../../terminal/console.ts";
import type { Key } from "../../../applying/declared.ts";

type Entry = (Key | { readonly key: Key }) & { readonly notes?: readonly Note[] };

interface MessageOutput {
  /** Prints the messages on standard error. With `--json`, keeps them for `withMessages` instead. */
  readonly onMessages: (messages: readonly FileMessage[]) => Promise<void>;
  /** Adds each kept message to the notes of its entry, or else to those of the first entry. */
  readonly withMessages: <E extends Entry>(entries: readonly E[]) => readonly E[];
}

const lineOf = (message: FileMessage): string => `${message.severity}: ${formatMessage(message)}`;

export function messageOutput({ console }: CliContext, flags: { readonly json?: true }): MessageOutput {
  let kept: readonly FileMessage[] = [];
  return {
    async onMessages(messages) {
      if (flags.json === true) kept = [...kept, ...messages];
      else for (const message of messages) await console.writeError(`${sanitize(lineOf(message))}\n`);
    },
    withMessages(entries) {
      const indexes = new Map(
        entries.map((entry: Entry, at) => [deploymentName("key" in entry ? entry.key : entry), at]),
      );
      const groups = Map.groupBy(kept, ({ about = "" }) => indexes.get(about) ?? 0);
      return entries.map((entry, at) => {
        const added = groups.get(at)?.map((message): Note => ({ kind: "file", reason: lineOf(message) }));
        return added === undefined ? entry : { ...entry, notes: [...(entry.notes ?? []), ...added] };
      });
    },
  };
}
