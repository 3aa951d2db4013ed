/**
 * Transcript tests of configuration changes.
 *
 * `simple` changes at most one voter and `joint` any number (`joint auto` is left automatically). `leave`
 * leaves the joint configuration, and `nobody` resets to an empty one. `+a` adds a voter, `~a` adds a
 * learner, `-a` removes a member, and `=a` is an update that changes no role.
 *
 * The output shows the configuration, then each member's next index. The log grows by one entry per line.
 */
import { expect } from "bun:test";
import { join } from "node:path";
import { testTranscripts } from "../../../../test/datadriven/rewritten.ts";
import type { ConfState } from "../entry.ts";
import { parseChange, formatConf } from "../testing/group-notation.ts";
import { emptyGroupConfig } from "../tracker/tracker.ts";
import { type ChangeResult, changeSimply, enterJoint, leaveJoint, type Membership } from "./changer.ts";
import { restoreMembership } from "./restore.ts";

const flow = { inflightMessagesMax: 10, inflightBytesMax: 1000 };
const nobody: Membership = { config: emptyGroupConfig, progress: new Map() };

function change(before: Membership, line: string, lastIndex: number): ChangeResult {
  const [command, ...args] = line.split(" ");
  const context = { lastIndex, flow };
  const { changes } = parseChange(args.filter((word) => word !== "auto"));
  if (command === "simple") return changeSimply(before, changes, context);
  if (command === "joint") return enterJoint(before, changes, args.includes("auto"), context);
  if (command === "leave") return leaveJoint(before, context);
  throw new Error(`not a command: ${line}`);
}

function describe({ config, progress }: Membership): string {
  const conf: ConfState = {
    voters: [...config.incoming].toSorted(),
    votersOutgoing: [...config.outgoing].toSorted(),
    learners: [...config.learners].toSorted(),
    learnersNext: [...config.learnersNext].toSorted(),
    autoLeave: config.autoLeave,
  };
  // The configuration must survive a round trip through its stored form.
  expect(restoreMembership(conf, { lastIndex: 1, flow }).config).toEqual(config);
  const from = [...progress].toSorted().map(([member, { next }]) => `${member}:${next}`);
  return `${formatConf(conf)} (${from.join(" ")})`;
}

testTranscripts(join(import.meta.dir, "testdata"), () => {
  let membership = nobody;
  let lastIndex = 0;
  return (line) => {
    if (line === "nobody") {
      membership = nobody;
      lastIndex = 0;
      return [];
    }
    lastIndex += 1;
    const result = change(membership, line, lastIndex);
    if (result.ok) membership = result.membership;
    return [`${line}: ${result.ok ? describe(membership) : `refused, ${result.error}`}`];
  };
});
