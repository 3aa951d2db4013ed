import { expect, test } from "bun:test";
import { joinPortRanges } from "./port-advice.ts";

test.each([
  ["80 81", "80 81"],
  ["9 10 11 13", "9-11 13"],
  ["1 1/udp 2 2/udp 3 3/udp", "1-3 1-3/udp"],
  ["1(public) 2(private) 3(public)", "1(public) 2(private) 3(public)"],
  ["127.0.0.1:1 127.0.0.1:2 127.0.0.1:3", "127.0.0.1:1-3"],
  ["[2001:db8::7]:1 [2001:db8::7]:2 [2001:db8::7]:3", "[2001:db8::7]:1-3"],
  ["1:80 2:80 3:80", "1:80 2:80 3:80"],
  ["auto auto", "auto"],
])("the ports %s are shown as %s", (ports, shown) => {
  expect(joinPortRanges(ports.split(" ")).join(" ")).toBe(shown);
});
