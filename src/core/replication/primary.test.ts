import { expect, test } from "bun:test";
import type { SlotCopies } from "../../model/storage/replication.ts";
import { PrimaryMachine, type PrimaryOptions } from "./primary.ts";
import { timing, type PrimaryEffect, type PrimaryInput, type Task } from "./protocol.ts";

const generation = { lineage: "a", number: 3 };
const next = { lineage: "a", number: 4 };
const alone: SlotCopies = {
  generation,
  stored: generation,
  primary: "p",
  current: ["p"],
  secondary: "s",
  outdated: [],
};
const both = { current: ["p", "s"] };

class Harness {
  readonly effects: PrimaryEffect[] = [];
  readonly machine: PrimaryMachine;
  #now = 0;
  #checks = 0;

  constructor(options: Partial<PrimaryOptions> = {}) {
    this.machine = new PrimaryMachine({ self: "p", generation, waitsForSecondary: false, ...options }, 0);
    this.wait(0);
  }

  get task(): Task["kind"] | undefined {
    return this.last("task")?.task.kind;
  }

  last<Kind extends PrimaryEffect["kind"]>(kind: Kind): Extract<PrimaryEffect, { kind: Kind }> | undefined {
    return this.effects.findLast((one): one is Extract<PrimaryEffect, { kind: Kind }> => one.kind === kind);
  }

  feed(input: PrimaryInput): this {
    this.effects.push(...this.machine.step(input, this.#now));
    return this;
  }

  wait(milliseconds: number): this {
    this.#now += milliseconds;
    return this.feed({ kind: "timeout" });
  }

  respond(record: Partial<SlotCopies> = {}, isHolder = true): this {
    return this.feed({
      kind: "response",
      response: { isHolder, copies: { ...alone, ...record }, storageBytes: 1 },
    });
  }

  endTask(result: { error?: string } = {}): this {
    return this.feed({ kind: "task-ended", id: this.last("task")?.id ?? -1, ...result });
  }

  /** Runs a resync until this task begins. */
  reach(task: "link" | "finish"): this {
    this.respond().endTask().respond().endTask();
    return task === "link" ? this : this.endTask();
  }

  stall(): this {
    const observed = { kind: "observed", status: { link: "connected", inFlight: 1, completed: 0 } } as const;
    this.feed(observed).wait(timing.observeMs).feed(observed).prove();
    return this.wait(timing.stallMs).prove().feed(observed).prove();
  }

  /** Ends all checks that are due. */
  prove(): this {
    for (; this.#checks < this.effects.filter(({ kind }) => kind === "check").length; this.#checks++)
      this.feed({ kind: "checked", fault: undefined });
    return this;
  }
}

test("a resync waits for a status that was requested after the secondary's token", () => {
  const primary = new Harness().respond().wait(timing.statusMs).endTask();
  expect(primary.respond().task).toBe("inspect");
  expect(primary.respond().task).toBe("prepare");
});

test("a link that fails before finish is ended without a new generation", () => {
  const primary = new Harness().reach("link").stall();
  expect(primary.last("task")?.task).toEqual({ kind: "unlink", generation });
});

test("a lost response to finish needs a new generation before the unlink", () => {
  const primary = new Harness().reach("finish").endTask({ error: "timeout" }).prove();
  expect([primary.task, primary.last("request")?.request.kind]).toEqual(["finish", "begin"]);
});

test("writes wait for begin while an unanswered synced may still commit", () => {
  const primary = new Harness().reach("finish").endTask().stall();
  expect(primary.feed({ kind: "response", response: undefined }).respond().task).toBe("finish");
  primary.wait(timing.requestRetryMs).respond({ generation: next });
  expect(primary.last("task")?.task).toEqual({ kind: "unlink", generation: next });
});

test.each([
  ["has lost the slot", { generation: next }, false],
  ["finds another primary", { generation: next, primary: "s", current: ["s"] }, true],
  ["finds an earlier generation", { generation: { lineage: "a", number: 2 } }, true],
])("a stalled primary that %s fails its writes", (_, record, isHolder) => {
  const primary = new Harness({ adopted: { peer: "s" } }).stall().respond(record, isHolder);
  expect([primary.task, primary.last("fail")?.kind]).toEqual([undefined, "fail"]);
});

test("an adopted link stays only if the log lists the secondary as current", () => {
  const adopt = (): Harness => new Harness({ adopted: { peer: "s" } });
  expect(adopt().respond(both).machine.syncedPeer).toBe("s");
  expect(adopt().respond().prove().last("request")?.request.kind).toBe("begin");
});

test("the end of the link during an unmount keeps the secondary current", () => {
  const primary = new Harness({ adopted: { peer: "s" } }).respond(both).feed({ kind: "closing" });
  expect(primary.feed({ kind: "observed", status: undefined }).machine.closablePeer).toBe("s");
});

test("an unmount without a secondary and a leader is aborted", () => {
  const primary = new Harness({ adopted: { peer: "s" } }).feed({ kind: "closing" }).stall();
  expect(primary.wait(timing.closeWaitMs).last("fail")).toBeDefined();
});

test("a start waits for its secondary only until the first failure or the time limit", () => {
  const start = (): Harness => new Harness({ waitsForSecondary: true }).respond();
  expect(start().wait(timing.choiceWaitMs).last("ready")).toBeUndefined();
  expect(start().endTask({ error: "silent" }).last("ready")).toBeDefined();
  expect(start().wait(timing.startWaitMs).last("ready")).toBeDefined();
});

test("requests that still wait after the unlink count as a hang, although the probes succeed", () => {
  const primary = new Harness().reach("link").stall().endTask().prove();
  for (let waitedMs = 0; waitedMs < timing.hungMs; waitedMs += timing.checkMs) {
    expect(primary.machine.ownFault).toBeUndefined();
    primary.wait(timing.checkMs).prove();
  }
  expect(primary.machine.ownFault?.kind).toBe("hung");
});

test("a deleted image stays mounted, and outdates nothing, while the other copy's state is unknown", () => {
  const deleted = { kind: "checked", fault: { kind: "unlinked", detail: "deleted" } } as const;
  const primary = new Harness({ adopted: { peer: undefined } }).respond(both).feed(deleted);
  primary.feed({ kind: "peer-checked", health: "unknown" }).wait(timing.statusMs);
  expect([primary.last("fail"), primary.last("request")?.request.kind]).toEqual([undefined, "status"]);
  expect(primary.feed({ kind: "peer-checked", health: "healthy" }).last("fail")).toBeDefined();
});

test("a begin is not repeated once the image is deleted", () => {
  const primary = new Harness({ adopted: { peer: undefined } }).respond(both).prove().wait(timing.checkMs);
  expect(primary.last("request")?.request.kind).toBe("begin");
  primary.feed({ kind: "checked", fault: { kind: "unlinked", detail: "deleted" } });
  primary.feed({ kind: "response", response: undefined }).wait(timing.requestRetryMs);
  expect(primary.last("request")?.request.kind).toBe("status");
});
