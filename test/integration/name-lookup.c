/* Resolves a name as applications do, and prints its addresses. Built with musl, whose resolver differs from glibc's. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int count, char **words) {
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
  int code = getaddrinfo(words[1], "80", &hints, &found);
  if (code != 0) {
    fprintf(stderr, "%s: %s\n", words[1], gai_strerror(code));
    return 1;
  }
  for (; found != 0; found = found->ai_next) {
    char text[INET6_ADDRSTRLEN];
    void *address = found->ai_family == AF_INET6
                        ? (void *)&((struct sockaddr_in6 *)found->ai_addr)->sin6_addr
                        : (void *)&((struct sockaddr_in *)found->ai_addr)->sin_addr;
    puts(inet_ntop(found->ai_family, address, text, sizeof text));
  }
  return 0;
}
