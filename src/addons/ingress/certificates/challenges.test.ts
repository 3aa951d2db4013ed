import { expect, test } from "bun:test";
import { readSites } from "../../../model/ingress/site.ts";
import type { Json } from "../../../model/deployment/programs.ts";
import { hostsForwardingChallenges, hostsNeedingCertificates } from "./challenges.ts";
import type { Certified } from "./served.ts";

const host = "mail.example.org";
const web = { host, port: 80 };
const challenges = { ...web, path: "/.well-known/acme-challenge*" };
const imaps = { host, protocol: "tls", listen: 993, port: 993 };
const wildcard = { host: "*.example.org", port: 80 };

test.each<[string, Json[], Partial<Certified>, [isNeeded: boolean, isForwarded: boolean]]>([
  ["a site", [web], { current: [host] }, [true, false]],
  ["a site with an uploaded wildcard", [web], { uploaded: [wildcard.host] }, [true, true]],
  ["a site below a current wildcard", [web, wildcard], { current: [wildcard.host] }, [true, true]],
  ["a site below a wildcard without a certificate", [web, wildcard], {}, [true, false]],
  ["a site below a removed wildcard", [web], { current: [wildcard.host] }, [true, false]],
  [
    "a passthrough with plain HTTP",
    [
      { ...imaps, listen: 443 },
      { ...web, redirect: false },
    ],
    {},
    [false, true],
  ],
  ["IMAPS with a route for challenges", [imaps, challenges], {}, [false, true]],
  ["IMAPS and a site whose certificate request is due", [imaps, web], {}, [true, false]],
  ["IMAPS and a site with a current certificate", [imaps, web], { current: [host] }, [true, true]],
  ["a site with a route for challenges", [web, challenges], { current: [host] }, [true, true]],
])("%s gets the right certificate and challenge routing", (_name, items, certified, expected) => {
  const { sites, faults } = readSites(items, []);
  expect(faults).toEqual([]);
  const forwarded = hostsForwardingChallenges(sites, { uploaded: [], current: [], ...certified });
  expect([hostsNeedingCertificates(sites).has(host), forwarded.has(host)]).toEqual(expected);
});
