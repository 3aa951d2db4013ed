import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { createRng } from "../rng.ts";
import { MembershipMachine } from "./machine.ts";
import { membershipDefaults } from "./options.ts";
import type { MembershipEffect, MembershipEvent, Message, MessageBody, Update } from "./protocol.ts";

const meta = { freeCpuMillis: 1, freeMemoryBytes: 1, protocolVersions: [1, 1] as const };
const self = "0".repeat(32);
const anna = "a".repeat(32);
const bert = "b".repeat(32);

function record(id: string, incarnation = 0, status: MemberRecord["status"] = "alive"): MemberRecord {
  return { id, name: id.slice(0, 1), addresses: [`${id.slice(0, 1)}:1`], incarnation, status, meta };
}

/** Test harness: a machine with the peers Anna and Bert, and a virtual clock. */
class Harness {
  readonly machine = new MembershipMachine(
    { id: self, name: "self", addresses: ["self:1"], meta, rng: createRng(1) },
    membershipDefaults,
  );
  now = 1_000;

  constructor(members: readonly string[] = [anna, bert]) {
    this.step({ kind: "start" });
    this.hear(
      anna,
      { kind: "gossip" },
      members.map((id) => ({ kind: "alive", record: record(id) })),
    );
  }

  /** Acks the next ping immediately, so that the peers count as nearby from then on. */
  measure(): this {
    for (;;) {
      for (const effect of this.pass(1)) {
        if (effect.kind !== "send" || effect.message.kind !== "ping") continue;
        this.hear(effect.message.target, { kind: "ack", sequence: effect.message.sequence });
        return this;
      }
    }
  }

  step(input: Parameters<MembershipMachine["step"]>[0]): readonly MembershipEffect[] {
    return this.machine.step(input, this.now);
  }

  hear(from: string, body: MessageBody, updates: readonly Update[] = []): readonly MembershipEffect[] {
    const address = `${from.slice(0, 1)}:1`;
    return this.step({
      kind: "datagram",
      from: address,
      message: { ...body, from: { id: from, address }, updates },
    });
  }

  /** Steps at each deadline until `forMs` have passed, as a punctual driver does. */
  pass(forMs: number): MembershipEffect[] {
    const end = this.now + forMs;
    const effects: MembershipEffect[] = [];
    for (;;) {
      const deadline = this.machine.deadline();
      if (deadline === undefined || deadline > end) break;
      this.now = Math.max(this.now, deadline);
      effects.push(...this.step({ kind: "timeout" }));
    }
    this.now = end;
    return effects;
  }

  status(id: string): string | undefined {
    return this.machine.member(id)?.status;
  }
}

function sent(effects: readonly MembershipEffect[]): { to: string; message: Message }[] {
  return effects.flatMap((effect) => (effect.kind === "send" ? [effect] : []));
}

function events(effects: readonly MembershipEffect[]): MembershipEvent[] {
  return effects.flatMap((effect) => (effect.kind === "event" ? [effect.event] : []));
}

describe("probing", () => {
  test("a failed probe escalates from a ping to indirect pings and a stream probe, then to suspicion and death", () => {
    const harness = new Harness().measure();
    const effects = Array.from({ length: 2_500 }, () => {
      const due = harness.pass(1);
      for (const effect of due)
        if (effect.kind === "stream-probe")
          harness.step({ kind: "stream-probe-result", member: effect.member, outcome: "timeout" });
      return due;
    }).flat();
    const kinds = effects.map((effect) => (effect.kind === "send" ? effect.message.kind : effect.kind));
    const withoutGossip = kinds.filter((kind) => kind !== "gossip");
    expect(withoutGossip.slice(0, 5)).toEqual(["ping", "ping-req", "stream-probe", "event", "ping"]);
    const names = events(effects).map(({ kind }) => kind);
    expect(names.filter((kind) => kind === "member-dead")).toHaveLength(2);
    expect(names.indexOf("member-suspected")).toBeLessThan(names.indexOf("member-dead"));
  });

  test("a response to the stream probe counts as an ack", () => {
    const harness = new Harness([anna]);
    for (let i = 0; i < 20; i++) {
      for (const effect of harness.pass(100)) {
        if (effect.kind === "stream-probe") {
          harness.step({ kind: "stream-probe-result", member: effect.member, outcome: "answered" });
        }
      }
    }
    expect(harness.status(anna)).toBe("alive");
  });

  test.each([
    ["accepted", "member-refused"],
    ["refused", "member-refused"],
    ["timeout", "member-suspected"],
  ] as const)("the probe waits for a busy driver to report the stream outcome %s", (outcome, verdict) => {
    const harness = new Harness([anna]).measure();
    while (!harness.pass(1).some(({ kind }) => kind === "stream-probe"));
    // The probe would normally end after 120 ms.
    expect(events(harness.pass(250))).toEqual([]);
    const effects = [
      ...harness.step({ kind: "stream-probe-result", member: anna, outcome }),
      ...harness.pass(10),
    ];
    expect(events(effects).map(({ kind }) => kind)).toEqual([verdict]);
  });

  test("a member that acks only indirectly is routed through the relay until a direct ack arrives, however late", () => {
    const harness = new Harness();
    let lastSequence = 0;
    const reported: string[] = [];
    const note = (effects: readonly MembershipEffect[]): void => {
      for (const effect of effects)
        if (effect.kind === "event" && /cut-off|reached/.test(effect.event.kind))
          reported.push(effect.event.kind);
    };
    const probeThroughAnna = (): void => {
      for (const { to, message } of sent(harness.pass(20))) {
        if (message.kind === "ping" && to === "a:1")
          harness.hear(anna, { kind: "ack", sequence: message.sequence });
        if (message.kind !== "ping-req" || message.target !== bert) continue;
        lastSequence = message.sequence;
        note(harness.hear(anna, { kind: "ack", sequence: lastSequence }));
      }
    };
    for (let i = 0; i < 100; i++) probeThroughAnna();
    expect(harness.status(bert)).toBe("alive");
    expect(harness.machine.relayFor(bert)?.id).toBe(anna);
    expect(harness.machine.relayFor(anna)).toBeUndefined();
    expect(reported).toEqual(["member-cut-off"]);
    note(harness.hear(bert, { kind: "ack", sequence: lastSequence }));
    expect(reported).toEqual(["member-cut-off", "member-reached"]);
    expect(harness.machine.relayFor(bert)).toBeUndefined();
  });

  test("a relay forwards the ack, or sends a nack in time", () => {
    const harness = new Harness();
    const request = {
      kind: "ping-req",
      target: bert,
      targetAddress: "b:1",
      sequence: 77,
      pingTimeoutMs: 80,
    } as const;
    const ping = defined(
      sent(harness.hear(anna, request)).find(({ to, message }) => to === "b:1" && message.kind === "ping"),
      "a ping to Bert",
    );
    const sequence = ping.message.kind === "ping" ? ping.message.sequence : 0;
    const passedOn = sent(harness.hear(bert, { kind: "ack", sequence }));
    expect(
      passedOn.map(({ to, message }) => [to, message.kind === "ack" && message.sequence]),
    ).toContainEqual(["a:1", 77]);

    harness.hear(anna, { ...request, sequence: 78 });
    const late = sent(harness.pass(70)).filter(({ message }) => message.kind === "nack");
    expect(late.map(({ to, message }) => [to, message.kind === "nack" && message.sequence])).toEqual([
      ["a:1", 78],
    ]);
  });

  test("a ping meant for another member is not answered", () => {
    const effects = new Harness().hear(anna, { kind: "ping", target: bert, sequence: 1 });
    expect(sent(effects).some(({ message }) => message.kind === "ack")).toBe(false);
    expect(events(effects).map(({ kind }) => kind)).toEqual(["message-rejected"]);
  });
});

describe("refuting", () => {
  test("the ack to a ping already refutes a suspicion of this node", () => {
    const harness = new Harness();
    const accusation = { kind: "suspect", id: self, incarnation: 4, accuser: anna, evidence: 0 } as const;
    const effects = harness.hear(anna, { kind: "ping", target: self, sequence: 9 }, [accusation]);
    const ack = defined(
      sent(effects).find(({ message }) => message.kind === "ack"),
      "an ack",
    );
    const own = ack.message.updates.find((update) => update.kind === "alive" && update.record.id === self);
    expect(own).toMatchObject({ record: { incarnation: 5 } });
    expect(harness.machine.healthScore).toBe(1);
  });

  test("a ping to a suspect includes the suspicion (Lifeguard's buddy system)", () => {
    const harness = new Harness();
    harness.hear(bert, { kind: "gossip" }, [
      { kind: "suspect", id: anna, incarnation: 0, accuser: bert, evidence: 0 },
    ]);
    const ping = defined(
      sent(harness.pass(450)).find(({ to, message }) => to === "a:1" && message.kind === "ping"),
      "a ping to Anna",
    );
    expect(ping.message.updates[0]).toMatchObject({ kind: "suspect", id: anna });
  });

  test("only a greater incarnation refutes", () => {
    const harness = new Harness();
    harness.hear(bert, { kind: "gossip" }, [
      { kind: "suspect", id: anna, incarnation: 0, accuser: bert, evidence: 0 },
    ]);
    harness.hear(anna, { kind: "gossip" }, [{ kind: "alive", record: record(anna, 0) }]);
    expect(harness.status(anna)).toBe("suspect");
    const effects = harness.hear(anna, { kind: "gossip" }, [{ kind: "alive", record: record(anna, 1) }]);
    expect(harness.status(anna)).toBe("alive");
    expect(events(effects).map(({ kind }) => kind)).toEqual(["member-refuted"]);
  });

  test("a node raises its incarnation above that of its earlier run", () => {
    const harness = new Harness();
    const from = { id: anna, address: "a:1" };
    const members = [{ record: { ...record(self, 6), addresses: ["old:1"] }, evidence: 0, goneForMs: 0 }];
    harness.step({ kind: "push-pull-response", state: { from, members } });
    expect(harness.machine.self.incarnation).toBe(7);
    expect(harness.machine.self.addresses).toEqual(["self:1"]);
  });
});

describe("a pause of the local node", () => {
  test("raises no suspicion, extends existing ones and worsens local health", () => {
    const harness = new Harness();
    harness.hear(bert, { kind: "gossip" }, [
      { kind: "suspect", id: anna, incarnation: 0, accuser: bert, evidence: 0 },
    ]);
    harness.now += 5_000;
    const effects = harness.step({ kind: "timeout" });
    expect(events(effects).map(({ kind }) => kind)).toEqual(["self-paused"]);
    expect(harness.status(anna)).toBe("suspect");
    expect(harness.status(bert)).toBe("alive");
    expect(harness.machine.healthScore).toBe(1);
    harness.hear(anna, { kind: "gossip" }, [{ kind: "alive", record: record(anna, 1) }]);
    expect(harness.status(anna)).toBe("alive");
  });

  test("goes unnoticed if no timer was due", () => {
    const harness = new Harness([]);
    harness.now += 3_600_000;
    expect(events(harness.step({ kind: "update-meta", meta }))).toEqual([]);
  });
});

describe("push/pull", () => {
  const state = {
    from: { id: anna, address: "a:1" },
    members: [{ record: record(bert, 0, "dead"), evidence: 0, goneForMs: 50 }],
  };

  test("a death in the remote state is not accepted; the member is notified and probed", () => {
    const harness = new Harness();
    const effects = harness.step({ kind: "push-pull-response", state });
    expect(harness.status(bert)).toBe("alive");
    const [first] = sent(effects);
    expect([first?.to, first?.message.updates[0]]).toMatchObject(["b:1", { kind: "dead", id: bert }]);
  });

  test("the death of an unknown member is recorded, and not reported as a new death", () => {
    const harness = new Harness([anna]);
    const effects = harness.step({ kind: "push-pull-response", state });
    expect(harness.status(bert)).toBe("dead");
    expect(events(effects)).toEqual([{ kind: "member-already-gone", id: bert }]);
  });

  test("every request gets a reply, whatever its sender", () => {
    const harness = new Harness();
    const replies = harness
      .step({
        kind: "push-pull-request",
        requestId: 5,
        state: { ...state, from: { id: self, address: "x:1" } },
      })
      .filter(({ kind }) => kind === "push-pull-reply");
    expect(replies).toMatchObject([{ requestId: 5 }]);
  });
});

test("an update is gossiped immediately if the gossip interval has passed", () => {
  const harness = new Harness();
  harness.pass(50);
  for (let i = 0; i < 30; i++) {
    for (const { to, message } of sent(harness.pass(100))) {
      if (message.kind === "ping")
        harness.hear(to.startsWith("a") ? anna : bert, { kind: "ack", sequence: message.sequence });
    }
  }
  const effects = sent(harness.step({ kind: "update-meta", meta: { ...meta, freeCpuMillis: 2 } }));
  expect(effects.map(({ to, message }) => [to, message.kind]).toSorted()).toEqual([
    ["a:1", "gossip"],
    ["b:1", "gossip"],
  ]);
});

test("M11: a banned member cannot be revived by gossip and is not pinged again", () => {
  const harness = new Harness().measure();
  harness.pass(2_500);
  expect(harness.status(bert)).toBe("dead");
  expect(events(harness.step({ kind: "shut-out", ids: [bert] })).map(({ kind }) => kind)).toEqual([
    "member-left",
  ]);
  harness.hear(anna, { kind: "gossip" }, [
    { kind: "alive", record: record(anna, 9) },
    { kind: "alive", record: record(bert, 9) },
  ]);
  const reported = { record: record(bert, 10), evidence: 0, goneForMs: 0 };
  harness.step({
    kind: "push-pull-response",
    state: { from: { id: anna, address: "a:1" }, members: [reported] },
  });
  const effects = harness.hear(bert, { kind: "ping", target: self, sequence: 1 });
  expect([harness.status(anna), harness.status(bert)]).toEqual(["alive", "left"]);
  const later = [...effects, ...harness.pass(4_000_000)];
  expect(sent(later).filter(({ to }) => to === "b:1")).toEqual([]);
  expect(harness.status(bert)).toBeUndefined();
});

test("a record with this node's ID at another address is reported, even if both machines have the same Docker bridge", () => {
  const harness = new Harness();
  harness.step({ kind: "update-addresses", addresses: ["self:1", "172.17.0.1:1"] });
  const addresses = ["clone:1", "172.17.0.1:1"];
  const effects = harness.hear(anna, { kind: "gossip" }, [
    { kind: "alive", record: { ...record(self, 9), addresses } },
  ]);
  expect(effects).toContainEqual({ kind: "event", event: { kind: "self-elsewhere", addresses } });
});
