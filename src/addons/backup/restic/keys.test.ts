import { expect, test } from "bun:test";
import { parseKeys, withoutSecrets } from "./keys.ts";

const keys = "AWS_ACCESS_KEY_ID=abc\nAWS_SECRET_ACCESS_KEY=x/$y#z=";

test.each([
  ["plain lines", keys],
  [
    "a shell file",
    "# S3\nexport AWS_ACCESS_KEY_ID=\"abc\" # old\n\nexport AWS_SECRET_ACCESS_KEY='x/$y#z='\n",
  ],
  [
    "an AWS file with CRLF",
    "[default]\r\naws_access_key_id = abc\r\naws_secret_access_key = x/$y#z=\r\noutput = json\r\n",
  ],
])("keys are read from %s", (_name, text) => {
  expect(parseKeys(text)).toEqual({ ok: true, value: keys });
});

test.each([
  ["sesame", "line 1 is not NAME=VALUE"],
  ["sesame=", "line 1 is not a variable of a storage service"],
  ['AWS_ACCESS_KEY_ID="sesame', "line 1 is not NAME=VALUE"],
  [`${keys}\nRESTIC_PASSWORD=sesame`, "line 3 is not a variable"],
  ["[a]\n[sesame]", "several profiles"],
  ["# sesame", "sets no variable"],
])("the keys %j are refused without being quoted", (text, error) => {
  expect(parseKeys(text)).toEqual({ ok: false, error: expect.stringContaining(error) });
  expect(JSON.stringify(parseKeys(text))).not.toMatch(/sesame/i);
});

test("a message loses the password and the keys, and keeps the region", () => {
  expect(withoutSecrets("abc x/$y#z= sesame eu", "sesame", `${keys}\nAWS_DEFAULT_REGION=eu`)).toBe(
    "[redacted] [redacted] [redacted] eu",
  );
});
