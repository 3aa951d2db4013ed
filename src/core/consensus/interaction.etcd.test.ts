import { describe, expect, test } from "bun:test";
import { readEtcdFolder } from "../../../test/datadriven/etcd-data.ts";
import { replayScenario } from "../../../test/datadriven/scenario.ts";

const files = await readEtcdFolder("interaction");

describe.skipIf(files.length === 0)("interaction scenarios of etcd-io/raft", () => {
  for (const { name, cases } of files) {
    test(name, () => {
      const { states, sent, text, ...counts } = replayScenario(cases);
      console.log(
        `${name}: ${counts.directives} directives, ${counts.looks} looks, ${counts.messages} messages`,
      );
      expect({ states, sent, text }).toEqual({ states: undefined, sent: undefined, text: undefined });
    });
  }

  test("all scenario files are present", () => {
    const directives = files.reduce((sum, { cases }) => sum + cases.length, 0);
    expect([files.length, directives]).toEqual([12, 246]);
  });
});

/**
 * Checks that the replay detects differences. A replay that accepts everything would also pass the tests
 * above.
 */
describe.skipIf(files.length === 0)("the replay detects", () => {
  const scenario = (name: string): (typeof files)[number]["cases"] =>
    files.find((file) => file.name === name)?.cases ?? [];

  test("a different state at an inspection command", () => {
    const cases = scenario("prevote.txt").map((one) =>
      one.command === "raft-log" || one.command === "raft-state" || one.command === "status"
        ? { ...one, expected: [...one.expected, "and more"] }
        : one,
    );
    const { states, sent } = replayScenario(cases);
    expect(states?.expected.at(-1)).toBe("and more");
    expect(sent).toBeUndefined();
  });

  test("a different final leader", () => {
    const cases = scenario("campaign.txt").map((one) => ({
      ...one,
      expected: one.expected.map((line) =>
        line.replace("Lead:1 State:StateFollower", "Lead:2 State:StateFollower"),
      ),
    }));
    const { states, sent } = replayScenario(cases);
    expect(states?.expected).toContain("3: Lead:2 State:StateFollower");
    expect(sent).toBeUndefined();
  });

  test("a different number of messages", () => {
    const cases = scenario("campaign.txt").map((one) => ({
      ...one,
      expected: one.expected.filter((line) => !line.includes("MsgVoteResp")),
    }));
    expect(replayScenario(cases)).toMatchObject({ states: undefined, sent: { command: "stabilize" } });
  });

  test("an unsupported directive", () => {
    const cases = [{ line: 1, command: "forget-leader", args: [], input: [], expected: ["ok"] }];
    expect(replayScenario(cases).states?.got.join()).toContain("unknown directive forget-leader");
  });
});
