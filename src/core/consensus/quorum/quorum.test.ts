/**
 * Evaluates one transcript line. A line has `committed` or `vote`, then the voters with their indexes or
 * votes. The outgoing voters follow `leaving`. A voter without a value has not responded.
 */
import { expect } from "bun:test";
import { join } from "node:path";
import { testTranscripts } from "../../../../test/datadriven/rewritten.ts";
import { type JointVoters, jointCommitted, jointVote } from "./joint.ts";

function response(line: string): string {
  const [command, ...args] = line.split(" ");
  const leaving = args.indexOf("leaving");
  const half = (some: readonly string[]): Set<string> =>
    new Set(some.map((word) => word.split("=")[0] ?? ""));
  const voters: JointVoters = {
    incoming: half(leaving === -1 ? args : args.slice(0, leaving)),
    outgoing: half(leaving === -1 ? [] : args.slice(leaving + 1)),
  };
  const output = new Map(
    args.flatMap((word) => {
      const [voter = "", value] = word.split("=");
      return value === undefined ? [] : [[voter, value] as const];
    }),
  );
  const turned: JointVoters = { incoming: voters.outgoing, outgoing: voters.incoming };
  if (command === "vote") {
    const votes = new Map([...output].map(([voter, value]) => [voter, value === "yes"]));
    // Swapping the two halves must not change the result.
    expect(jointVote(turned, votes)).toBe(jointVote(voters, votes));
    return jointVote(voters, votes);
  }
  const has = (voter: string): number | undefined =>
    output.has(voter) ? Number(output.get(voter)) : undefined;
  expect(jointCommitted(turned, has)).toBe(jointCommitted(voters, has));
  return String(jointCommitted(voters, has));
}

testTranscripts(join(import.meta.dir, "testdata"), () => (line) => [`${line}: ${response(line)}`]);
