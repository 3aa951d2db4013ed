/**
 * Replays a directory of interaction scenarios, in the format of etcd-io/raft's test data, against Muster's
 * Raft core: `bun scripts/replay-etcd.ts [DIRECTORY] [--level 1|2|3]`.
 *
 * Level 1 compares the states wherever a scenario prints them. Level 2 also compares messages, and level 3
 * all output except log lines.
 */
import { parseArgs } from "node:util";
import { publishedScenarios, readTranscripts } from "../test/datadriven/etcd-data.ts";
import { replayScenario, type Difference } from "../test/datadriven/scenario.ts";

const { values, positionals } = parseArgs({
  options: { level: { type: "string", default: "1" } },
  allowPositionals: true,
});
const level = Number(values.level);
const files = await readTranscripts(positionals[0] ?? publishedScenarios);
let failed = 0;
for (const { name, cases } of files) {
  const { states, sent, text, directives, looks, messages } = replayScenario(cases);
  const found = [states, sent, text].slice(0, level).find((difference) => difference !== undefined);
  if (found !== undefined) failed += 1;
  console.log(
    `${found === undefined ? "pass" : "FAIL"} ${name}: ${directives} directives, ${looks} state checks, ${messages} messages`,
  );
  if (found !== undefined) console.log(formatDifference(found));
}
console.log(`${files.length - failed} passed, ${failed} failed at level ${level}`);
process.exit(failed === 0 && files.length > 0 ? 0 : 1);

function formatDifference({ line, command, expected, got }: Difference): string {
  const indented = (lines: readonly string[]): string => lines.map((one) => `      ${one}`).join("\n");
  return `  line ${line}, ${command}\n    expected\n${indented(expected)}\n    got\n${indented(got)}`;
}
