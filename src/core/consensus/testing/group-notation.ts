/**
 * Parsing and formatting for scripted Raft tests. In a script, `7@2` is the entry at index 7 of term 2, and
 * `a>b` is a message from a to b.
 */
import type { ConfState, Entry, MemberId, Snapshot, ConfChange, MemberChange } from "../entry.ts";
import type { ConsensusEvent } from "../event.ts";
import type { Message } from "../message.ts";
import type { RaftStatus } from "../raw-node.ts";
import type { Progress } from "../tracker/progress.ts";

export const textOf = (data: Uint8Array): string => String.fromCharCode(...data);
export const bytesOf = (text: string): Uint8Array => Uint8Array.from(text, (char) => char.charCodeAt(0));

const signs: Readonly<Record<MemberChange["kind"], string>> = {
  "add-voter": "+",
  "add-learner": "~",
  remove: "-",
  update: "=",
};

/**
 * Parses a configuration change. `+d` makes d a voter, `~d` makes it a learner, `-d` removes it, and `=d`
 * changes nothing. `implicit` or `explicit` selects the joint transition.
 */
export function parseChange(args: readonly string[]): ConfChange {
  const changes: MemberChange[] = [];
  let transition: ConfChange["transition"] = "auto";
  for (const word of args) {
    const kind = kindOf(word);
    if (kind !== undefined) changes.push({ kind, member: word.slice(1) });
    else if (word === "implicit" || word === "explicit") transition = word;
    else throw new Error(`not a change: ${word}`);
  }
  return { transition, changes, context: new Uint8Array(0) };
}

function kindOf(word: string): MemberChange["kind"] | undefined {
  const kinds: readonly MemberChange["kind"][] = ["add-voter", "add-learner", "remove", "update"];
  return kinds.find((kind) => word.startsWith(signs[kind]));
}

export function formatEntry(entry: Entry): string {
  const place = `${entry.index}@${entry.term}`;
  if (entry.kind === "normal") return entry.data.length === 0 ? place : `${place} ${textOf(entry.data)}`;
  const steps = entry.change.changes.map((one) => signs[one.kind] + one.member);
  return `${place} ${steps.length === 0 ? "leave-joint" : steps.join("")}`;
}

export function formatConf(conf: ConfState): string {
  const parts = [`voters ${conf.voters.join(" ")}`];
  if (conf.votersOutgoing.length > 0) parts.push(`leaving ${conf.votersOutgoing.join(" ")}`);
  if (conf.learners.length > 0) parts.push(`learners ${conf.learners.join(" ")}`);
  if (conf.learnersNext.length > 0) parts.push(`learners next ${conf.learnersNext.join(" ")}`);
  if (conf.autoLeave) parts.push("leaves by itself");
  return parts.join(", ");
}

const writeSnapshot = ({ index, term, data, conf }: Snapshot): string =>
  `${index}@${term} "${textOf(data)}", ${formatConf(conf)}`;

export function formatMessage(message: Message): string {
  return `${message.from}>${message.to} term ${message.term} ${message.kind}${detailsOf(message)}`;
}

function detailsOf(message: Message): string {
  switch (message.kind) {
    case "vote":
    case "pre-vote":
      return ` log ends ${message.lastIndex}@${message.lastTerm}${message.reason === "timeout" ? "" : `, ${message.reason}`}`;
    case "vote-response":
    case "pre-vote-response":
      return message.rejected ? ` no, committed ${message.commit}@${message.commitTerm}` : " yes";
    case "append": {
      const entries = message.entries.map(formatEntry).join(", ");
      return ` after ${message.prevIndex}@${message.prevTerm} [${entries}] committed ${message.commit}`;
    }
    case "append-response":
      if (!message.rejected) return ` has ${message.index}`;
      return ` no ${message.index}, perhaps ${message.hintIndex}@${message.hintTerm}`;
    case "heartbeat":
      return ` committed ${message.commit}${message.readSequence === 0 ? "" : `, read ${message.readSequence}`}${message.rests === true ? ", rest" : ""}`;
    case "heartbeat-response":
      return `${message.readSequence === 0 ? "" : ` read ${message.readSequence}`}${message.rests === true ? " rests" : ""}`;
    case "snapshot":
      return ` ${writeSnapshot(message.snapshot)}`;
    case "timeout-now":
      return "";
  }
}

/** Formats an event. Returns undefined for events that are evident from the messages. */
export function formatEvent(event: ConsensusEvent): string | undefined {
  switch (event.kind) {
    case "campaign-started":
    case "vote-answered":
    case "snapshot-sent":
      return undefined;
    case "campaign-refused":
      return `may not campaign: ${event.why}`;
    case "vote-ignored":
      return `ignores ${event.candidate}, it hears a leader`;
    case "quorum-lost":
      return "hears no quorum";
    case "transfer-started":
      return `hands over to ${event.target}`;
    case "transfer-ended":
      return `gives up handing over to ${event.target}: ${event.why}`;
    case "transfer-refused":
      return `does not hand over to ${event.target}: ${event.why}`;
    case "conf-changed":
      return `is in ${formatConf(event.conf)}`;
    case "conf-change-void":
      return `finds the change at ${event.index} void: ${event.error}`;
    case "snapshot-refused":
      return `needs no snapshot ${event.index}: ${event.why}`;
    case "bad-message":
      return `takes no ${event.message} from ${event.from}: ${event.why}`;
  }
}

export function formatRole({ role, leader, term }: Pick<RaftStatus, "role" | "leader" | "term">): string {
  if (role === "leader") return `leads term ${term}`;
  if (role === "follower")
    return leader === undefined ? `waits in term ${term}` : `follows ${leader} in term ${term}`;
  return `is a ${role} in term ${term}`;
}

export function formatProgress(member: MemberId, progress: Readonly<Progress>): string {
  const { mode, match, next, inflights } = progress;
  const parts = [`${member}: ${mode}, has ${match}, next ${next}`];
  if (progress.isLearner) parts.push("learner");
  if (progress.pendingSnapshot > 0) parts.push(`snapshot ${progress.pendingSnapshot} on its way`);
  if (inflights.count > 0) parts.push(`${inflights.count} in flight`);
  if (progress.isPaused) parts.push("paused");
  if (!progress.isRecentlyActive) parts.push("silent");
  return parts.join(", ");
}
