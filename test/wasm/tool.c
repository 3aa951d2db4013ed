// A WASI preview 1 module for tests. The arguments are commands, which run in order.
#include <assert.h>
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <wasi/api.h>

extern char **environ;

static FILE *must_open(const char *path, const char *mode) {
  FILE *file = fopen(path, mode);
  if (file == NULL) perror(path), exit(1);
  return file;
}

static void copy(int fd) {
  char buffer[4096];
  for (ssize_t size; (size = read(fd, buffer, sizeof buffer)) > 0;) write(1, buffer, size);
}

static void check_files(void) {
  char text[100] = "";
  FILE *file = must_open("/a", "w+");
  fputs("hello", file), fflush(file);
  assert(ftell(file) == 5);
  rewind(file), fputs("J", file);
  assert(freopen("/a", "a", file));
  fputs("!", file), fflush(file);
  assert(ftell(file) == 6);
  assert(freopen("/a", "r", file));
  assert(strcmp(fgets(text, sizeof text, file), "Jello!") == 0);
  assert(!isatty(1));

  mkdir("/d", 0755);
  for (int i = 0; i < 300; i++) sprintf(text, "/d/%060d", i), fclose(must_open(text, "w"));
  DIR *directory = opendir("/d");
  for (struct dirent *entry; (entry = readdir(directory));)
    if (entry->d_type == DT_REG) unlinkat(dirfd(directory), entry->d_name, 0);
  assert(rmdir("/d") == 0);
}

static void check_timers(void) {
  struct timespec resolution;
  assert(clock_getres(CLOCK_REALTIME, &resolution) == 0 && resolution.tv_sec == 0);
  __wasi_subscription_t timers[] = {{1, .u.u.clock.timeout = 1e15}, {2, .u.u.clock.timeout = 1e6}};
  __wasi_event_t events[2];
  __wasi_size_t count;
  assert(__wasi_poll_oneoff(timers, events, 2, &count) == 0 && count == 1 && events[0].userdata == 2);
}

#define IS(name) (strcmp(*argv, name) == 0)

int main(int argc, char **argv) {
  while (*++argv) {
    if IS("print") puts(*++argv);
    else if IS("error") fprintf(stderr, "%s\n", *++argv);
    else if IS("exit") return atoi(*++argv);
    else if IS("env") for (char **line = environ; *line; line++) puts(*line);
    else if IS("cat") copy(0);
    else if IS("read") copy(fileno(must_open(*++argv, "r")));
    else if IS("write") fputs("written\n", must_open(*++argv, "a"));
    else if IS("wait") for (;;) sleep(1000);
    else if IS("spin") for (volatile unsigned i = 0;; i++);
    else if IS("grow") for (char *volatile block; (block = malloc(1 << 20));) memset(block, 1, 1 << 20);
    else if IS("files") check_files(), check_timers();
    else __builtin_trap();
    fflush(NULL);
  }
}
