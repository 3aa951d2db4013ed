/** Translates a service's capabilities and security options. */
import { describe } from "../../validation/check.ts";
import type { Draft, DraftValue } from "./draft.ts";
import { expectFlag, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { runtimeSupports } from "./runtime-support.ts";
import { memberOf, writtenText, type MapTree } from "../files/tree.ts";

export function setPrivileges(service: MapTree, draft: Draft, report: Report): void {
  const isPrivileged = expectFlag(memberOf(service, "privileged"), report) === true;
  const capabilities = capabilitiesOf(service, report);
  const [named] = capabilities.values();
  if (isPrivileged && named !== undefined)
    report.note(
      named.from.at,
      "cap_add and cap_drop are ignored: a privileged container has every capability",
    );
  else draft.setMap("capabilities", capabilities);
  setSecurity(service, draft, report);
}

function capabilitiesOf(service: MapTree, report: Report): ReadonlyMap<string, DraftValue> {
  return new Map(
    (["add", "drop"] as const).flatMap((what) => {
      const names = expectTexts(memberOf(service, `cap_${what}`), "capabilities", report);
      const [first] = names;
      return first === undefined ? [] : [[what, { value: names.map(({ value }) => value), from: first }]];
    }),
  );
}

/**
 * Security options that are accepted and ignored. Muster does not confine containers with SELinux, its
 * AppArmor profile blocks nothing that the container's other settings allow, and `no-new-privileges:false` is
 * the default.
 */
const noOpOption = /^(?:apparmor[:=]unconfined|label[:=]disable|no-new-privileges[:=]false)$/;

function setSecurity(service: MapTree, draft: Draft, report: Report): void {
  // Docker allows privilege escalation, such as sudo, by default.
  let mayGain = runtimeSupports(service, "allowNewPrivileges");
  for (const option of expectTexts(memberOf(service, "security_opt"), "options", report)) {
    if (/^no-new-privileges(?:[:=]true)?$/.test(option.value)) mayGain = false;
    else if (/^seccomp[:=]unconfined$/.test(option.value)) draft.set("allSystemCalls", "true", option);
    else if (!noOpOption.test(option.value))
      report.refuse(
        option.at,
        `${describe(writtenText(option))} is not supported: use no-new-privileges or seccomp=unconfined; by default, system calls are filtered as in Docker's profile`,
      );
  }
  if (mayGain) draft.set("allowNewPrivileges", "true", service);
}
