# Runs `holdfast up` in a container (docs/start/install.md#containers). Copy this file into a folder of its own.
services:
  holdfast:
    image: localhost/holdfast:0.10.0
    # The providers' API keys and other settings, as NAME=VALUE.
    env_file: up.env
    # Set up TLS before you publish the port on another address.
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["data:/var/lib/holdfast"]
    # Holdfast needs up to 65 s to finish running requests, write a backup and stop.
    stop_grace_period: 80s
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Set this if the log warns of a low limit on open files. An engine that may not raise the limit then refuses the container.
    # ulimits: { nofile: 65536 }

volumes:
  # With a fixed name, Compose still finds the ledger after you rename the folder.
  data: { name: holdfast-up }
