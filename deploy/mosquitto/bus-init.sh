#!/bin/sh
# Creates the broker logins. Each role gets a random password on the first start and keeps it.
#
# Runs once before the broker, in the broker's own image, as root with only CAP_CHOWN and
# CAP_DAC_OVERRIDE.  Writes
#
#   /mosquitto/auth/passwd, acl            password file and ACL, readable only by the broker
#   /mosquitto/auth/{operator,viewer,health}/   option files, so that `mosquitto_pub` and `mosquitto_sub`
#                                          inside the broker's container need no flags
#   /logins/ROLE                           the password of one worker, readable by that worker's group
#
# The access list is deploy/mosquitto/acl followed by the rules from bus-acl, rebuilt on each start.
# A file that a full or read-only disk refuses keeps its previous content, so that the stack starts.
set -eu
umask 077

AUTH=/mosquitto/auth
LOGINS=/logins
LOCAL_CONFIG=/etc/evictd/deploy/evictd.local.yaml
DEFAULT_CONFIG=/etc/evictd/evictd.yaml
COPY=$LOGINS/evictd.yaml
BROKER=1883:1883 # user and group of Mosquitto in its image
WORKER=10001:0   # and of evictd in its image

# Each worker has its own group (group_add in the Compose file), so it cannot read another
# worker's password.
groups() {
  cat <<-END
	collector 18801
	evaluator 18802
	evictor 18803
	controller 18804
	responder 18805
	gateway 18806
	all 18807
	demo 18808
	END
}

random() { od -A n -N 24 -t x1 /dev/urandom | tr -d ' \n'; }

# Writes stdin to a temporary file and renames it, so readers never see a partial file.
replace_file() { # FILE MODE OWNER
  staged=$(mktemp)
  cat >"$staged"
  if cmp -s "$staged" "$1" && [ "$(stat -c '0%a %u:%g' "$1")" = "$2 $3" ]; then
    rm "$staged"
  elif cat "$staged" >"$1.new" && chmod "$2" "$1.new" && chown "$3" "$1.new" && mv "$1.new" "$1"; then
    rm "$staged"
  else
    rm -f "$staged" "$1.new" 2>/dev/null
    echo "bus-init: cannot update $1; the next start will try again" >&2
    return 1
  fi
}

# Fails only if there is no earlier file to continue with.
write_file() { # FILE MODE OWNER
  replace_file "$@" || [ -s "$1" ]
}

login() { # FILE MODE GROUP: prints the password, generating it if missing
  [ -s "$1" ] || random | write_file "$1" "$2" "0:$3"
  cat "$1"
}

# Writes default command-line options for mosquitto_pub and mosquitto_sub.
options() { # USER PASSWORD
  [ -d "$AUTH/$1" ] || mkdir -m 0755 "$AUTH/$1"
  for client in mosquitto_pub mosquitto_sub; do
    printf -- '-h 127.0.0.1\n-p 1883\n-V 5\n-u %s\n-P %s\n' "$1" "$2" | write_file "$AUTH/$1/$client" 0400 "$BROKER"
  done
}

# Sets the owner of a new volume, which is a remapped user if the engine runs with userns-remap.
# The marker also keeps the engine from resetting the owner, as it does while a volume is empty.
prepare_volume() { # DIRECTORY MODE OWNER
  [ -d "$1" ] && [ ! -e "$1/.prepared" ] || return 0
  { chown 0:0 "$1" && chmod "$2" "$1" && chown "$3" "$1" && touch "$1/.prepared"; } || true
}

prepare_volume "$AUTH" 0755 0:0
prepare_volume "$LOGINS" 0755 0:0
prepare_volume /mosquitto/data 0755 "$BROKER"
for volume in /state/* /worker-state/*; do
  prepare_volume "$volume" 0770 "$WORKER"
done

# For workers that cannot read a private file. It comes first, because a restart of the stack does
# not wait for this script. The modification time lets the workers detect an outdated copy.
copy_config() { # FILE
  [ -f "$1" ] && replace_file "$COPY" 0444 0:0 <"$1" && touch -r "$1" "$COPY" 2>/dev/null
}
# If the local file has vanished, its copy stays until `evictd reload` selects the default file.
if [ -e "$LOCAL_CONFIG" ]; then
  { copy_config "$LOCAL_CONFIG" && touch "$COPY.is-local"; } || true
elif [ ! -e "$COPY.is-local" ]; then
  copy_config "$DEFAULT_CONFIG" || true
fi

# printf is built in, and -U hashes the file in place, so no password shows in a command line.
passwords=$(mktemp)
for user in operator health viewer workload; do
  password=$(login "$AUTH/$user.password" 0400 0)
  printf '%s:%s\n' "$user" "$password" >>"$passwords"
  options "$user" "$password"
done
groups | while read -r user group; do
  password=$(login "$LOGINS/$user" 0440 "$group")
  printf '%s:%s\n' "$user" "$password" >>"$passwords"
  # `evictd client-config --login` reads this copy, for a program that replaces the worker.
  printf '%s' "$password" | replace_file "$AUTH/$user.password" 0400 0:0 || true
done
mosquitto_passwd -U "$passwords"
write_file "$AUTH/passwd" 0400 "$BROKER" <"$passwords"
rules=$(cat /mosquitto/config/acl && echo && { [ ! -e "$LOGINS/acl" ] || cat "$LOGINS/acl"; })
printf '%s\n' "$rules" | write_file "$AUTH/acl" 0400 "$BROKER"
rm -f "$passwords"

# The bridge's settings and certificates, from bus-acl.
[ -f "$LOGINS/bridge/bridge.conf" ] || rm -f "$AUTH"/bridge* || true
for file in "$LOGINS"/bridge/*; do
  [ ! -f "$file" ] || replace_file "$AUTH/${file##*/}" 0400 "$BROKER" <"$file" || true
done

# Copies for a broker that cannot read a checkout made with a restrictive umask.
write_file "$AUTH/bus-start.sh" 0400 "$BROKER" </mosquitto/config/bus-start.sh
write_file "$AUTH/mosquitto.conf" 0400 "$BROKER" </mosquitto/config/mosquitto.conf

# The workers that use the engine change user with EVICTD_ENGINE_USER and with the socket proxy.
# A running worker may delete a file meanwhile, and the disk may be read-only. A worker reports a
# file that it cannot use.
for file in /state/*/*; do
  chown -hR "$STATE_OWNER" "$file" 2>/dev/null || true
done
