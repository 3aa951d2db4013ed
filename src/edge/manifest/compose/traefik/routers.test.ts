import { expect, test } from "bun:test";
import { entranceProgram, placeOfSite, readSites } from "../../../../model/entrance/site.ts";
import { refused } from "../../../../model/outcome.ts";
import { readCompose } from "../compose.ts";

/** `r.` stands for routers, `m.` for middlewares. */
function read(lines: readonly string[], others: object = {}) {
  const labels = lines.map((line) =>
    line.replace(/^r\./, "traefik.http.routers.").replace(/^m\./, "traefik.http.middlewares."),
  );
  const text = JSON.stringify({ services: { web: { image: "a", expose: [80], labels }, ...others } });
  const composed = readCompose(
    [{ name: "compose.yaml", text }],
    { profiles: [] },
    {
      env: {},
      folder: "/srv/shop",
      architecture: "amd64",
      look: () => undefined,
      filesBelow: () => undefined,
      read: () => refused({ isMissing: true, message: "is not there" }),
    },
  );
  if (!composed.ok) throw new Error(JSON.stringify(composed.error));
  const { specs, notes } = composed.value;
  const sites = specs.flatMap(({ programs }) => readSites(programs?.[entranceProgram] ?? [], []).sites);
  return {
    specs,
    sites,
    places: sites.map(placeOfSite),
    notes: notes.map(({ message }) => message).join("\n"),
  };
}

const open = "r.open.rule=Host(`a.org`)";
const admin = "r.admin.rule=Host(`a.org`) && PathPrefix(`/admin`)";
const auth = `m.auth.basicauth.users=ann:$$2y$$05$$${"a".repeat(53)}`;

test.each<[string, readonly string[], string]>([
  ["a middleware of a file", [admin, "r.admin.middlewares=auth@file", auth], "is not in the labels"],
  [
    "an unknown middleware",
    [admin, "r.admin.middlewares=sso", "m.sso.forwardauth.address=http://sso"],
    "nothing for forwardauth",
  ],
  [
    "apr1",
    [admin, "r.admin.middlewares=auth", "m.auth.basicauth.users=ann:$$apr1$$abc$$0123456789"],
    "cannot check",
  ],
  ["users in a file", [admin, "r.admin.middlewares=auth", "m.auth.basicauth.usersfile=/users"], "usersfile"],
  ["a variable that is not set", [admin, "r.admin.middlewares=${AUTH}"], "AUTH is not set"],
  ["a misspelt option", [admin, "r.admin.middleware=auth", auth], "nothing for middleware"],
  ["a misspelt label", [admin, "traefik.http.router.admin.middlewares=auth", auth], "is not understood"],
  ["certificates of clients", [admin, "r.admin.tls.options=mtls@file"], "tls.options"],
  [
    "a rule of another kind",
    ["r.admin.rule=HostRegexp(`.+`) && Method(`POST`)", "r.admin.middlewares=auth", auth],
    "HostRegexp",
  ],
  ["a broken rule", ["r.admin.rule=Host(`b.org`", "r.admin.middlewares=auth", auth], "cannot be read"],
  ["a chain without end", [admin, "r.admin.middlewares=c", "m.c.chain.middlewares=c"], "no end"],
  [
    "a second router for the same",
    ["r.admin.rule=Host(`a.org`)", "r.admin.middlewares=auth", auth],
    "something else",
  ],
])("%s opens nothing by the wider router", (_name, lines, why) => {
  const { places, notes } = read([open, ...lines]);
  expect(places).toEqual([]);
  expect(notes).toContain(why);
  expect(notes).toContain("the router open of web is left out");
});

test("routers stay that serve nothing of one that is left out", () => {
  const others = ["r.b.rule=Host(`b.org`)", "r.hook.rule=Host(`a.org`) && PathPrefix(`/hook/`)"];
  expect(read([open, "r.open.middlewares=sso@file", ...others]).places).toEqual(["b.org/", "a.org/hook/"]);
  expect(read([open, "r.x.rule=Host(`a.org`) && Method(`GET`)"]).places).toEqual(["a.org/"]);
});

test("a wildcard does not serve a name that is left out", () => {
  expect(read(["r.all.rule=Host(`*.org`)", open, "r.open.middlewares=sso@file"]).places).toEqual([]);
});

test("a guarded router that Traefik prefers is not passed by", () => {
  expect(read([open, "r.open.middlewares=auth", "r.open.priority=99", auth, admin]).places).toEqual([
    "a.org/",
  ]);
});

test("a prefix guards what only begins like it", () => {
  expect(read([open, admin, "r.admin.middlewares=auth", auth]).sites[1]).toMatchObject({
    prefix: "/admin",
    users: [{ name: "ann" }],
  });
});

test("what the public never reached stays closed", () => {
  const traefik = (more: object) => ({
    proxy: { image: "traefik:v2.11", ports: ["80:80", "443:443"], ...more },
  });
  expect(read([open], traefik({})).places).toEqual(["a.org/"]);
  expect(read([open, "traefik.enable=false"]).places).toEqual([]);
  expect(read([open, "r.open.entrypoints=internal"]).places).toEqual([]);
  expect(
    read([open, "r.open.entrypoints=web", "r.open.middlewares=s", "m.s.redirectscheme.scheme=https"]).places,
  ).toEqual([]);
  expect(read([open], traefik({ ports: ["10.0.0.1:443:443"] })).places).toEqual([]);
  expect(
    read([open], traefik({ command: "--entrypoints.websecure.http.middlewares=sso@file" })).places,
  ).toEqual([]);
  expect(
    read([open], traefik({ environment: { TRAEFIK_PROVIDERS_DOCKER_EXPOSEDBYDEFAULT: "false" } })).places,
  ).toEqual([]);
});
