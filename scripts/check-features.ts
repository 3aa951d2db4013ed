/**
 * `bun scripts/check-features.ts REPORT` checks in a JUnit report that each feature of SCOPE.md has run with real
 * parts. Like a skipped test, a gap is a notice, and a failure with `CI=true`.
 */
import { defined } from "../src/model/assert.ts";
import { featureTests, untestedFeatures } from "../test/features.ts";

const gaps = untestedFeatures(await Bun.file(defined(process.argv[2], "the report's path")).text());
for (const gap of gaps) console.log(gap);
if (gaps.length === 0)
  console.log(`all ${Object.keys(featureTests).length} rows of SCOPE.md have passed tests`);
else if (process.env["CI"] === "true") process.exitCode = 1;
