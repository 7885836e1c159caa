"""What is in the files of STATE_DIR, and how it stays whole. ecomarket/database.py opens them."""
