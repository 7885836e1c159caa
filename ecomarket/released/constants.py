"""Constants that the scripts of earlier versions had."""

GIVE_UP_S = 10
