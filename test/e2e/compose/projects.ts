/** The projects of the comparison with Docker Compose. */
type Files = Readonly<Record<string, string>>;

/** Returns a project's files. Each service is a YAML flow mapping without braces, and runs `app:1` by default. */
export function project(services: Readonly<Record<string, string>>, rest = ""): Files {
  const lines = Object.entries(services).map(
    ([name, keys]) => `  ${name}: { ${keys.includes("image:") ? "" : "image: app:1, "}${keys} }\n`,
  );
  return { "compose.yaml": `services:\n${lines.join("")}${rest}\n` };
}

const web = "command: app web, environment: { MODE: one }, depends_on: [db]";
const db = "command: app db, volumes: [files:/data]";
const volumes = "volumes: { files: }";

export const shop = project({ web, db }, volumes);
export const threeServices = project({ web, db, debug: "command: app debug" }, volumes);
export const independent = project({ web: "command: app web", db }, volumes);
export const published = project({ web: "command: app web, ports: ['$PORT1:80']" });
export const withProfile = project({
  web: "command: app web",
  debug: "command: app debug, profiles: [tools]",
});

export const namedVolume = project({ db }, "volumes: { files: { name: $P-uploads } }");
export const anonymousVolume = project({ db: "volumes: [/data]" });
export const imageVolume = project({ db: "image: app:volume, command: app db" });

export const withConfig = (mode: "rw" | "ro"): Files => ({
  ...project({ web: `volumes: ["./app.conf:/conf/app.conf:${mode}"]` }),
  "app.conf": "one",
});

export const withOverrides = {
  ...shop,
  "compose.override.yaml": "services: { web: { environment: { DEBUG: 'yes' } } }",
  "prod.yaml": "services: { web: { environment: { MODE: two } } }",
};

/** Each run of the migration appends the image's version to a file that web sees. */
export const withMigration = project(
  {
    migrate: "command: [sh, -c, 'save /data $$(version)'], volumes: [files:/data], restart: 'no'",
    web: "volumes: [files:/data], depends_on: { migrate: { condition: service_completed_successfully } }",
  },
  volumes,
);

export const withHealthCheck = project(
  {
    db: `${db}, healthcheck: { test: test 1 = 1, interval: 1s, retries: 3 }`,
    web: "command: app web, environment: { MODE: one }, depends_on: { db: { condition: service_healthy } }",
  },
  volumes,
);
