/** Tests that test/features.ts matches SCOPE.md, and that a skipped feature is noticed. */
import { expect, test } from "bun:test";
import { featureTests, pathOf, untestedFeatures } from "./features.ts";
import { code, textOf } from "./tree.ts";

const paths = Object.values(featureTests).flat().map(pathOf);

test("each feature of SCOPE.md has test files, which exist", () => {
  const rows = textOf("SCOPE.md")
    .replaceAll(/\[(.*?)\]\(.*?\)/g, "$1")
    .replace(/^[^]*\n\| feature \|/, "")
    .replace(/\n\n[^]*/, "")
    .match(/(?<=^\| )[^|]+/gm);
  const keys = Object.keys(featureTests).filter((key) => featureTests[key]?.length !== 0);
  expect(rows?.map((row) => keys.find((key) => row.startsWith(key)) ?? row)).toEqual(keys);
  expect(paths.filter((path) => !code.includes(path))).toEqual([]);
});

test("a file whose tests were all skipped leaves its feature untested", () => {
  const report = paths.map(
    (path) =>
      `<testcase name="a &gt; b" file="${path}" line="1"${path === pathOf("e2e/csi") ? "><skipped /></testcase>" : " />"}`,
  );
  expect(untestedFeatures(report.join("\n"))).toEqual([
    "CSI drivers: no test of test/e2e/csi.test.ts has passed",
  ]);
});
