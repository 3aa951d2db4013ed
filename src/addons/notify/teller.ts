/**
 * What is told, and when. Pure. News is the difference between how things stand and what was told of them, so a successor
 * with the same memory finds what its predecessor did not live to tell.
 */
import { counted, joined } from "../../format/counting.ts";
import type { NodeId } from "../../model/ids.ts";
import { death, fatesOf, findingsOf, reportedMark, type Finding } from "./findings.ts";
import { messageOf, type Item, type Message } from "./message.ts";
import type { Picture } from "./picture.ts";

/** The last word about a subject. */
export interface Told {
  /** Empty: that it is well. */
  readonly marks: readonly string[];
  readonly atMs: number;
  /** How often it was called unwell without a calm between. */
  readonly times: number;
}

export interface Ledger {
  /** Deaths before this are history. */
  readonly sinceMs: number;
  /** By a deployment's name or a machine's id. */
  readonly told: Readonly<Record<string, Told>>;
}

export interface Pace {
  /** News waits so long for more news. */
  readonly gatherMs: number;
  /** A trouble lasts so long before it is news, and so does its end. */
  readonly patienceMs: number;
}

const holdMaxMs = 3_600_000;
/** What was well for so long begins with a clean record. */
const calmMs = 2 * holdMaxMs;
/** A death waits so many gatherings at most for its replicas to run elsewhere. */
const gatheringsMax = 3;

interface Waiting {
  readonly finding: Finding;
  readonly sinceMs: number;
}

export class Teller {
  readonly #pace: Pace;
  readonly #sinceMs: number;
  readonly #told: Map<string, Told>;
  readonly #waiting = new Map<string, Waiting>();
  /** Since when some news is due. */
  #dueMs: number | undefined;

  constructor({ sinceMs, told }: Ledger, pace: Pace) {
    this.#pace = pace;
    this.#sinceMs = sinceMs;
    this.#told = new Map(Object.entries(told));
  }

  get ledger(): Ledger {
    return { sinceMs: this.#sinceMs, told: Object.fromEntries(this.#told) };
  }

  /** For a receiver that has heard nothing yet. `isFirst`: nobody has, and what is wrong now counts as told by this. */
  greeting(picture: Picture, nowMs: number, isFirst: boolean): Message {
    const unwell = [...this.#findings(picture, nowMs)].filter(([, { state }]) => state === "unwell");
    if (isFirst) for (const [subject, finding] of unwell) this.#note(subject, finding, nowMs);
    const watched = `${counted(picture.machines.size, "machine")} and ${counted(picture.deployments.size, "deployment")}`;
    const details =
      unwell.length === 0 ? [] : [`not well now: ${joined(unwell.map(([, { name }]) => name))}`];
    const headline = `Muster tells here what happens to ${watched}`;
    return messageOf([{ about: "fleet", name: "", state: "greeting", headline, details }], nowMs);
  }

  /** To be called about once a second, with a picture that is whole. */
  step(picture: Picture, nowMs: number): Message | undefined {
    const found = this.#findings(picture, nowMs);
    for (const [subject, finding] of found) this.#weigh(subject, finding, nowMs);
    // A deployment that was deleted, or a machine that was forgotten, is somebody's own doing.
    for (const subject of this.#waiting.keys()) if (!found.has(subject)) this.#waiting.delete(subject);
    for (const [subject, { marks, atMs }] of this.#told) {
      const about = found.get(subject)?.about;
      // A machine's entry says which of its deaths were told.
      if (about === undefined || (about === "deployment" && marks.length === 0 && nowMs - atMs > calmMs))
        this.#told.delete(subject);
    }

    const due = new Map([...this.#waiting].filter(([subject, one]) => this.#isDue(subject, one, nowMs)));
    this.#dueMs = due.size === 0 ? undefined : (this.#dueMs ?? nowMs);
    const deaths = [...due.values()].filter(({ finding }) => finding.marks.includes("dead"));
    const isMoving = deaths.some(({ finding }) =>
      [...(finding.hit ?? []), ...(picture.unsure ?? [])].some((name) => found.get(name)?.state !== "well"),
    );
    if (nowMs - (this.#dueMs ?? Infinity) < this.#pace.gatherMs * (isMoving ? gatheringsMax : 1))
      return undefined;

    // The troubles that a death has brought are told with it, and not one patience later.
    if (deaths.length > 0)
      for (const [subject, one] of this.#waiting)
        if (one.finding.state === "unwell" && !this.#isUnwell(subject)) due.set(subject, one);
    const items = [...due].map(([subject, { finding }]): Item => {
      const { about, name, state, headline, details, hit = [] } = finding;
      this.#note(subject, finding, nowMs);
      if (state !== "unwell") return { about, name, state: "well", headline, details };
      return {
        about,
        name,
        state,
        headline,
        details: [...details, ...fatesOf(picture, subject as NodeId, hit)],
      };
    });
    this.#dueMs = undefined;
    return messageOf(items, nowMs);
  }

  #findings(picture: Picture, nowMs: number): ReadonlyMap<string, Finding> {
    return findingsOf(picture, nowMs, (subject) => this.#told.get(subject)?.atMs ?? this.#sinceMs);
  }

  #isUnwell(subject: string): boolean {
    return (this.#told.get(subject)?.marks.length ?? 0) > 0;
  }

  /** Keeps in `#waiting` what differs from the last word, with the time since when it does. */
  #weigh(subject: string, finding: Finding, nowMs: number): void {
    const known = this.#told.get(subject)?.marks ?? [];
    const before = this.#waiting.get(subject);
    const wait = (news: Finding): void => {
      const sinceMs = before?.finding.state === news.state ? before.sinceMs : nowMs;
      this.#waiting.set(subject, { finding: news, sinceMs });
    };
    // A problem that a program reports may last for weeks, and must not hide a crash loop.
    const isNew = (mark: string): boolean =>
      mark === "attention" ? known.every((one) => one.startsWith(reportedMark)) : !known.includes(mark);
    if (finding.marks.some(isNew)) return wait(finding);
    // Only the histories know of a death that was over before anybody looked.
    if (known.length === 0 && (finding.hit?.length ?? 0) > 0)
      return wait({ ...finding, ...death, headline: `${finding.name} was dead for a while` });
    if (before?.finding.isIncident === true) return;
    if (finding.state === "well" && known.length > 0) return wait(finding);
    // A crash loop is at work between its crashes.
    if (finding.state !== "unsettled" || before?.finding.state === "well") this.#waiting.delete(subject);
  }

  /**
   * Against flapping: each time a subject is called unwell, it has to be well for twice as long before that is told, and more
   * bad news of it waits as long. The first bad news after good news is never held.
   */
  #isDue(subject: string, { finding, sinceMs }: Waiting, nowMs: number): boolean {
    const { patienceMs } = this.#pace;
    const { times = 1, atMs = 0 } = this.#told.get(subject) ?? {};
    const holdMs = Math.max(patienceMs, Math.min(holdMaxMs, patienceMs * 2 ** (times - 1)));
    if (finding.state === "well") return nowMs - sinceMs >= holdMs;
    if (this.#isUnwell(subject) && nowMs - atMs < holdMs) return false;
    return finding.isIncident || nowMs - sinceMs >= patienceMs;
  }

  #note(subject: string, { marks }: Finding, nowMs: number): void {
    const before = this.#told.get(subject);
    const times = before === undefined || nowMs - before.atMs > calmMs ? 0 : before.times;
    const kept = marks.length > 0 && before?.marks.includes("person") === true ? ["person"] : [];
    this.#told.set(subject, {
      marks: [...new Set([...marks, ...kept])],
      atMs: nowMs,
      times: Math.max(1, times + (marks.length > 0 ? 1 : 0)),
    });
    this.#waiting.delete(subject);
  }
}
