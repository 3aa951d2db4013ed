/** Converts a project whose service `web` has the given Traefik labels. */
import { ingressProgram, placeOfSite, readSites } from "../../../../model/ingress/site.ts";
import { refused } from "../../../../model/outcome.ts";
import { readCompose } from "../../compose.ts";

/** `r.` stands for routers, `m.` for middlewares. */
export function read(lines: readonly string[], others: object = {}, top: object = {}) {
  const labels = lines.map((line) =>
    line.replace(/^r\./, "traefik.http.routers.").replace(/^m\./, "traefik.http.middlewares."),
  );
  const text = JSON.stringify({
    services: { web: { image: "a", expose: [80], labels }, ...others },
    "x-muster-entrypoint-middlewares": "none",
    ...top,
  });
  const composed = readCompose(
    [{ name: "compose.yaml", text }],
    { profiles: [] },
    {
      env: {},
      folder: "/srv/shop",
      architecture: "amd64",
      stat: () => undefined,
      filesBelow: () => undefined,
      isEmpty: () => true,
      isChangedSince: () => false,
      read: () => refused({ isMissing: true, message: "is not there" }),
    },
  );
  if (!composed.ok) throw new Error(JSON.stringify(composed.error));
  const { specs, notes } = composed.value;
  const sites = specs.flatMap(({ programs }) => readSites(programs?.[ingressProgram] ?? [], []).sites);
  return {
    specs,
    sites,
    places: sites.map(placeOfSite),
    notes: notes.map(({ message }) => message).join("\n"),
  };
}
