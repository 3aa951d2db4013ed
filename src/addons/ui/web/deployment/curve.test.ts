import { expect, test } from "bun:test";
import { curveOf } from "./curve.ts";

test("a missing value is a gap in the line and area, but a zero is not", () => {
  expect(curveOf([10, 0, null, null, 5], 10)).toEqual({
    line: "M0,0 25,100h0M100,50h0",
    area: "M0,100 0,0 25,100V100ZM100,100 100,50V100Z",
  });
  expect(curveOf([null, null], 10)).toEqual({ line: "", area: "" });
});
